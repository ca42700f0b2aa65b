"""One round of `idle_workers.py`, as a script. Its argument is the kind of log, and it prints the cost as JSON.

The script runs with the kstore of an earlier release too, so it must not import anything else from this repository.
"""

import asyncio
import json
import random
import sys
import tempfile
import time
from contextlib import ExitStack
from statistics import median
from typing import NamedTuple

import kstore

TASKS = 10
IDLE_S = 2
WAKE_UPS = 15
KINDS = ("single", "shared", "read-only")


class Cost(NamedTuple):
    cpu_percent: float  # of a core, while there is no job
    wake_up_ms: float  # the median


async def measure(path: str, kind: str) -> Cost:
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
        log = stack.enter_context(
            kstore.Log.open(path, durable=False, shared=True)
            if kind == "shared"
            else kstore.Log.open(path, durable=False)
        )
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
    return Cost(percent, 1000 * median(delays_s[1:]))


if __name__ == "__main__":
    with tempfile.TemporaryDirectory() as directory:
        print(json.dumps(asyncio.run(measure(directory, sys.argv[1]))))
