"""Measures `kstore consume -o FILE.parquet` beside kcat, which writes to /dev/null: `make bench NAME=saving`.

Both read a topic of JSON events from the same broker. The goal is half of kcat's rate, so twice its time.
"""

import json
import random
import subprocess
import sys
import tempfile
import time
from pathlib import Path
from typing import NamedTuple

from confluent_kafka import Producer

from benchmarks.report import figure_of, report
from benchmarks.runner import KSTORE, PEER, run_pairs
from tests.judge.kstore import KstoreServer

PARTITIONS, GOAL = 12, 2.0
DISTINCT_VALUES = 50_000
# The peak that wait4 reports would include the memory of this process before the exec.
PROGRAM = """
from kstore.cli.main import main
assert main() == 0
print(open("/proc/self/status").read().split("VmHWM:")[1].split()[0])
"""


class Cost(NamedTuple):
    seconds: float
    megabytes: float


def fill(bootstrap: str, records: int) -> None:
    chance = random.Random(0)
    values = [
        json.dumps({"id": number, "user": chance.randbytes(8).hex(), "euros": chance.random(), "state": "paid" * 8})
        for number in range(DISTINCT_VALUES)
    ]
    producer = Producer({"bootstrap.servers": bootstrap, "queue.buffering.max.messages": 0, "linger.ms": 50})
    for number in range(records):
        producer.produce("events", chance.choice(values), str(number))
    assert producer.flush(300) == 0


def main(records: int = 3_000_000, rounds: int = 5) -> None:
    with (
        tempfile.TemporaryDirectory() as directory,
        KstoreServer(Path(directory, "data"), overrides={"num.partitions": str(PARTITIONS)}) as server,
    ):
        # With its defaults, kcat pauses whenever its queue is full, and waits half a second at the end.
        kcat = "kcat -C -t events -e -q -X queued.min.messages=10000000 -X fetch.wait.max.ms=10"
        commands = {
            PEER: kcat.split(),
            KSTORE: [sys.executable, "-c", PROGRAM, "consume", "events", "-e", "-o", f"{directory}/events.parquet"],
        }

        def run(side: str) -> Cost:
            began_s, output = time.monotonic(), subprocess.PIPE if side == KSTORE else subprocess.DEVNULL
            command = [*commands[side], "-b", server.bootstrap]
            ran = subprocess.run(command, stdout=output, stderr=subprocess.DEVNULL, check=True)
            return Cost(time.monotonic() - began_s, int(ran.stdout or 0) * 1024 / 1e6)

        fill(server.bootstrap, records)
        run_pairs(commands, run, 1)  # It warms the caches.
        runs = run_pairs(commands, run, rounds, title="saving")
    print(report([figure_of(f"{records:,} records: time", "s", runs, lambda each: each.seconds, GOAL)], peer="kcat"))
    print(f"kstore needs at most {max(each.megabytes for each in runs[KSTORE]):.0f} MB")
