"""Runs the load generator (load.c) against a broker and says what broker, client and machine spent on it."""

import json
import subprocess
import sys
import time
from collections.abc import Callable, Mapping, Sequence
from pathlib import Path
from typing import Any, NamedTuple, Protocol

from benchmarks.report import Figure, figure_of
from benchmarks.runner import say
from benchmarks.side_by_side.machine import ProcessTimes, machine_times, process_times
from tests.judge import home

LINKER_FLAGS = {  # of each program in C
    "load": ["-lrdkafka"],
    "wire": [],
    "bare": ["-lssl", "-lcrypto", "-lpthread"],
}
FLAGS = ["-std=c23", "-D_GNU_SOURCE", "-O2", "-Wall", "-Wextra", "-Wconversion", "-Werror"]
# A run is disturbed if the host of the virtual machine took more than this part of its CPU time away.
STOLEN_LIMIT = 0.01
# Settings of librdkafka's producer.
COMMON: dict[str, Any] = {
    "acks": 1,
    "queue__buffering__max__messages": 100_000,
    "queue__buffering__max__kbytes": 200_000,
}
BATCH_16K: dict[str, Any] = {"batch__size": 16384, "batch__num__messages": 10000, "linger__ms": 5}
BATCH_1M: dict[str, Any] = {"batch__size": 1_000_000, "batch__num__messages": 100_000, "linger__ms": 50}
# librdkafka's consumer would pause for a second whenever its queue is full.
UNHINDERED_CONSUMER: dict[str, Any] = {"queued__min__messages": 2_000_000, "queued__max__messages__kbytes": 2_000_000}


class Run(NamedTuple):
    """One load on one broker. CPU in seconds; a gigabyte is 10^9 bytes of records."""

    records: int
    gigabytes: float
    seconds: float
    broker_user: float
    broker_system: float
    client_cpu: float
    machine_busy: float
    stolen_part: float
    latency_us: dict[str, int]
    sum: str
    sendfile_cpu: float = 0.0  # of a bare sendfile of the same bytes, where a load measures it
    compiler_cpu: float = 0.0  # the part of the brokers' CPU time that the JVM's compilers took, likewise
    # Only the loads in `partitions` measure these.
    requests: int = 0
    resident_mb: float = 0.0  # of the largest broker, at the end

    @property
    def broker_cpu(self) -> float:
        return self.broker_user + self.broker_system

    @property
    def other_cpus(self) -> float:
        """CPUs that were busy with something else than this load."""
        return (self.machine_busy - self.broker_cpu - self.client_cpu) / self.seconds

    @property
    def cpu_per_gb(self) -> float:
        return self.broker_cpu / self.gigabytes

    @property
    def cpu_us_per_record(self) -> float:
        return self.broker_cpu / self.records * 1e6

    @property
    def compiled_us_per_record(self) -> float:
        """The CPU time without the JVM's compilers."""
        return (self.broker_cpu - self.compiler_cpu) / self.records * 1e6

    @property
    def rate(self) -> float:
        return self.records / self.seconds


# Runs a load once, for so many seconds.
RunOnce = Callable[[float], Run]


def compiler_part(runs: Sequence[Run]) -> float:
    return sum(run.compiler_cpu for run in runs) / sum(run.broker_cpu for run in runs)


def undisturbed(run: Callable[[], Run], tries: int = 2) -> Run:
    """Repeats a run that the host has disturbed. The last try counts in any case."""
    for _ in range(tries):
        found = run()
        if found.stolen_part <= STOLEN_LIMIT:
            break
        say(f"the host took {found.stolen_part:.1%} of the CPU time away")
    return found


def latency_figures(name: str, runs: Mapping[str, Sequence[Run]]) -> list[Figure]:
    """The p50 and the p99, if the client measures them."""
    if not all(run.latency_us for of_side in runs.values() for run in of_side):
        return []
    return [
        figure_of(f"{name}-p50", "ms", runs, lambda run: run.latency_us["p50"] / 1000),
        figure_of(f"{name}-p99", "ms", runs, lambda run: run.latency_us["p99"] / 1000),
    ]


def program(name: str) -> Path:
    return home.REPOSITORY / "build" / name


def build_programs() -> None:
    here = Path(__file__).parent
    for name, libraries in LINKER_FLAGS.items():
        source, built = (here / name).with_suffix(".c"), program(name)
        built.parent.mkdir(exist_ok=True)
        newest = max(source.stat().st_mtime, (here / "measure.h").stat().st_mtime)
        if built.exists() and built.stat().st_mtime > newest:
            continue
        done = subprocess.run(["cc", *FLAGS, "-o", str(built), str(source), *libraries])
        if done.returncode:
            sys.exit("headers are missing: apt-get install librdkafka-dev libssl-dev")


class Target(Protocol):
    """Brokers under load: one, or several that are measured together by their `pids`."""

    @property
    def bootstrap(self) -> str: ...


def times_of(target: Target) -> ProcessTimes:
    """The CPU times of all processes of the target."""
    pids = getattr(target, "pids", None) or (target.pid,)  # type: ignore[attr-defined]
    times = [process_times(pid) for pid in pids]
    return ProcessTimes(sum(each.user for each in times), sum(each.system for each in times))


def measured(target: Target | None, run: Callable[[], dict[str, Any]]) -> Run:
    """Runs a client, which returns its own figures, and adds the CPU time of the brokers and of the machine."""
    nothing = ProcessTimes(0.0, 0.0)
    before_machine, before = machine_times(), times_of(target) if target is not None else nothing
    found = run()
    after_machine, after = machine_times(), times_of(target) if target is not None else nothing
    spent_all = after_machine.all - before_machine.all
    return Run(
        records=found["records"],
        gigabytes=found.get("bytes", 0) / 1e9,
        seconds=found["seconds"],
        broker_user=after.user - before.user,
        broker_system=after.system - before.system,
        client_cpu=found["client_cpu_seconds"],
        machine_busy=after_machine.busy - before_machine.busy,
        stolen_part=(after_machine.stolen - before_machine.stolen) / spent_all if spent_all else 0.0,
        latency_us=found.get("latency_us", {}),
        sum=found.get("sum", ""),
    )


def load(mode: str, broker: Target, **options: object) -> Run:
    """`options` are load.c's and librdkafka's; a dot in a name is written as two underscores."""
    words = [f"{name.replace('__', '.')}={value}" for name, value in options.items()]
    words.append(f"bootstrap.servers={broker.bootstrap}")

    def run() -> dict[str, Any]:
        command = [str(program("load")), mode, *words]
        done = subprocess.run(command, capture_output=True, text=True, timeout=1200)
        if done.returncode:
            raise RuntimeError(f"{mode} {words}: {done.stderr[-2000:]}")
        found: dict[str, Any] = json.loads(done.stdout)
        return found

    return measured(broker, run)


def settle_disk(seconds: float = 60) -> None:
    """Waits until little is dirty, so that a run does not pay for the write-back of the one before."""
    deadline = time.monotonic() + seconds
    while time.monotonic() < deadline:
        lines = Path("/proc/meminfo").read_text()
        if int(lines.split("Dirty:")[1].split()[0]) < 50_000:
            return
        time.sleep(0.2)
