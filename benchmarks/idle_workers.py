"""The CPU time of idle asyncio workers, and their wake-up: `python -m benchmarks.idle_workers [CHECKOUT]`.

Ten tasks wait in `queue.follow()`. The wake-up is the time from the start of an append, in another thread, until a task
has the job. With the built checkout of an earlier release, both run in turns. Each figure is the median of the rounds.
"""

import asyncio
import json
import os
import random
import subprocess
import sys
import tempfile
import time
from contextlib import ExitStack
from pathlib import Path
from statistics import median

import kstore

ROUNDS = 5
TASKS = 10
IDLE_S = 2
WAKE_UPS = 15
KINDS = ("single", "shared", "read-only")


async def measure(path: str, kind: str) -> tuple[float, float]:
    """The percentage of a core while there is no job, and the median wake-up in milliseconds."""
    delays_s: list[float] = []

    async def work() -> None:
        async for job in queue.follow():
            delays_s.append(time.perf_counter() - job.json())
            await job.accept()

    def append_rarely() -> None:
        for _ in range(WAKE_UPS):
            time.sleep(random.uniform(0.1, 0.2))
            log.append(str(time.perf_counter()))
        time.sleep(0.2)

    with ExitStack() as stack:
        log = stack.enter_context(kstore.Log.open(path, shared=True) if kind == "shared" else kstore.Log.open(path))
        source = kstore.Log.open(path, readonly=True) if kind == "read-only" else log
        log.append(str(time.perf_counter()))
        async with kstore.AsyncReadonlyLog(source).queue(path=f"{path}/jobs.queue") as queue:
            tasks = [asyncio.create_task(work()) for _ in range(TASKS)]
            await asyncio.sleep(0.5)
            began_s = time.process_time()
            await asyncio.sleep(IDLE_S)
            percent = 100 * (time.process_time() - began_s) / IDLE_S
            await asyncio.to_thread(append_rarely)
            queue.stop()
            await asyncio.gather(*tasks)
    return percent, 1000 * median(delays_s[1:])


def run_round(checkout: Path, kind: str) -> list[float]:
    environment = os.environ | {"PYTHONPATH": str(checkout), "PYTHONSAFEPATH": "1"}
    output = subprocess.check_output([sys.executable, __file__, "--round", kind], env=environment)
    figures: list[float] = json.loads(output)
    return figures


def main(arguments: list[str]) -> None:
    if arguments[:1] == ["--round"]:
        with tempfile.TemporaryDirectory() as path:
            print(json.dumps(asyncio.run(measure(path, arguments[1]))))
        return
    checkouts = [Path(__file__).resolve().parents[1], *(Path(each).resolve() for each in arguments)]
    for kind in KINDS:
        rounds = [{each: run_round(each, kind) for each in checkouts[:: (-1) ** number]} for number in range(ROUNDS)]
        for checkout in checkouts:
            percent, wake_up_ms = (median(each[checkout][column] for each in rounds) for column in range(2))
            print(f"{kind} log, {checkout}: {percent:.1f} % of a core, wake-up {wake_up_ms:.2f} ms", flush=True)


if __name__ == "__main__":
    main(sys.argv[1:])
