"""Runs one load on kstore alone, for a profiler: python -m benchmarks.side_by_side.partitions.alone load-a.

The line `pids: 1,2,3` marks the start of the measurement. `steps` in place of a load runs the steps on the slow disk.
"""

import argparse
import subprocess
import sys
import tempfile
from collections.abc import Sequence
from pathlib import Path

from benchmarks.side_by_side.brokers import CHECKOUT
from benchmarks.side_by_side.load import build_programs
from benchmarks.side_by_side.partitions import steps
from benchmarks.side_by_side.partitions.clients import JavaClients, build_jar
from benchmarks.side_by_side.partitions.contest import CLIENT_WARM_UP_S, COUNTED_RUN_S, summary
from benchmarks.side_by_side.partitions.counters import can_count_system_calls, system_calls_per_record
from benchmarks.side_by_side.partitions.loads import LOADS, Side
from benchmarks.side_by_side.slow_disk import Disk
from tests.judge import home


def profiler(pids: Sequence[int], command: str) -> subprocess.Popen[bytes]:
    listed = ",".join(map(str, pids))
    print(f"pids: {listed}", flush=True)
    return subprocess.Popen(command.replace("{pids}", listed), shell=True)


def run_load(version: str, directory: Path, arguments: argparse.Namespace) -> None:
    Disk.is_slow = arguments.slow_disk
    with (
        JavaClients(directory / "clients.log") as clients,
        Side(version, LOADS[arguments.load], directory / "brokers", clients).running() as side,
        side.loaded() as run,
    ):
        run(CLIENT_WARM_UP_S)
        with profiler(side.pids, arguments.run):
            found = side.observe(run, arguments.seconds)
        latencies = (f", {key} {us / 1000:.1f} ms" for key, us in found.latency_us.items())
        print(summary(found), f", the client {found.client_cpu / found.seconds:.1f}", *latencies, sep="", flush=True)
        if can_count_system_calls():
            print(f"{system_calls_per_record(side.pids, lambda: run(COUNTED_RUN_S)):.3g} system calls per record")


def run_steps(version: str, directory: Path, arguments: argparse.Namespace) -> None:
    with steps.slow_cluster(version, directory / "brokers") as slow:
        slow.warm_up(0)
        with profiler(slow.cluster.pids, arguments.run):
            for name, outcome in slow.run_steps(list(steps.STEPS)):
                print(f"{name}: {outcome}", flush=True)


def parse_arguments() -> argparse.Namespace:
    common = argparse.ArgumentParser(add_help=False)
    common.add_argument("--kstore", type=Path, help="another clone, built there, instead of this one")
    common.add_argument("--run", default="", help="a shell command to start with the measurement; {pids} is replaced")
    parser = argparse.ArgumentParser(description="Runs one load on kstore alone.")
    commands = parser.add_subparsers(dest="load", required=True)
    commands.add_parser("steps", parents=[common], help="the steps on the slow disk").set_defaults(measure=run_steps)
    for load in LOADS.values():
        command = commands.add_parser(load.name, parents=[common], help=load.title)
        command.add_argument("--seconds", type=float, default=20)
        command.add_argument("--slow-disk", action="store_true", help="every fsync takes 10 ms")
        command.set_defaults(measure=run_load)
    return parser.parse_args()


def main() -> int:
    arguments = parse_arguments()
    build_programs()
    build_jar()
    parent = home.REPOSITORY / "build" / "bench"
    parent.mkdir(exist_ok=True)
    version = f"{CHECKOUT}{arguments.kstore.resolve()}" if arguments.kstore else "kstore"
    with tempfile.TemporaryDirectory(dir=parent) as name:
        arguments.measure(version, Path(name), arguments)
    return 0


if __name__ == "__main__":
    sys.exit(main())
