"""Runs loads of the cluster on kstore alone, for a profiler. The line `pids: 1,2,3` marks the start of a measurement.

For example: python -m benchmarks profile --only busy-low --profiler 'perf record -g -p {pids} -- sleep 15'
"""

import subprocess
from collections.abc import Sequence

from benchmarks.side_by_side.brokers import CHECKOUT
from benchmarks.side_by_side.partitions.clients import JavaClients
from benchmarks.side_by_side.partitions.comparison import CLIENT_WARM_UP_S, NAMES, count_system_calls, summary
from benchmarks.side_by_side.partitions.loads import LOADS, Side
from benchmarks.side_by_side.setup import prepared

CHOICES = {"only": NAMES}


def main(only: Sequence[str], checkout: str | None = None, seconds: float = 20, profiler: str = "") -> None:
    version = f"{CHECKOUT}{checkout}" if checkout else "kstore"
    for name in only:
        with (
            prepared() as workplace,
            JavaClients(workplace / "clients.log") as clients,
            Side(version, LOADS[name], workplace / "brokers", clients).running() as side,
            side.loaded() as run,
        ):
            run(CLIENT_WARM_UP_S)
            pids = ",".join(map(str, side.cluster.pids))
            print(f"pids: {pids}", flush=True)
            with subprocess.Popen(profiler.replace("{pids}", pids), shell=True):
                found = side.observe(run, seconds)
            latencies = (f", {key} {us / 1000:.1f} ms" for key, us in found.latency_us.items())
            print(
                summary(found), f", the client {found.client_cpu / found.seconds:.1f}", *latencies, sep="", flush=True
            )
            for calls in count_system_calls(side, run):
                print(f"{calls:.3g} system calls per record")
