"""Counts the work of running brokers: requests, system calls, and the CPU time of the JVM's compilers."""

import http.client
import re
import shutil
import subprocess
from collections import Counter
from collections.abc import Callable, Sequence
from contextlib import closing, suppress
from pathlib import Path

from benchmarks.side_by_side.brokers import Broker
from benchmarks.side_by_side.load import Run
from benchmarks.side_by_side.machine import TICKS
from benchmarks.side_by_side.partitions.clients import JAR
from tests.judge.java import free_port
from tests.judge.kafka import KafkaBroker

# Kafka counts each Fetch a second time, as FetchConsumer or FetchFollower.
REQUESTS = re.compile(r'^kafka_network_requestmetrics_requests_total\{request="(Produce|Fetch)"\} (\S+)$', re.M)
PERF_STAT = ("perf", "stat", "-x,", "-e", "raw_syscalls:sys_enter")


class RequestCounter:
    """Makes a broker that has not started yet serve its metrics."""

    def __init__(self, broker: Broker) -> None:
        self.port = free_port()
        if isinstance(broker, KafkaBroker):
            broker.jvm_flags = (*broker.jvm_flags, f"-javaagent:{JAR}={self.port}")
        else:
            command = broker.command()
            broker.arguments = [*command[command.index("--data-dir") :], "--metrics-port", f"127.0.0.1:{self.port}"]

    def read(self) -> Counter[str]:
        """The Produce and Fetch requests since the broker's start, those of followers included."""
        with closing(http.client.HTTPConnection("127.0.0.1", self.port, timeout=30)) as connection:
            connection.request("GET", "/metrics")
            found = REQUESTS.findall(connection.getresponse().read().decode())
        return sum((Counter({api: int(float(count))}) for api, count in found), Counter())


def can_count_system_calls() -> bool:
    return bool(shutil.which("perf")) and not subprocess.run([*PERF_STAT, "true"], capture_output=True).returncode


def system_calls_per_record(pids: Sequence[int], run: Callable[[], Run]) -> float:
    """Counts in all threads. The tracepoint makes system calls slower, so the CPU time of this run is not used."""
    # perf starts its command when the counters are on, and prints them when the command has ended.
    command = [*PERF_STAT, "-p", ",".join(map(str, pids)), "--", "sh", "-c", "echo; cat"]
    pipe = subprocess.PIPE
    with subprocess.Popen(command, stdin=pipe, stdout=pipe, stderr=pipe, text=True) as perf:
        assert perf.stdout is not None
        perf.stdout.readline()
        records = run().records
        _, output = perf.communicate()
    found = re.search(r"^(\d+),", output, re.M)
    if found is None:
        raise RuntimeError(f"perf counted no system calls: {output}")
    return int(found[1]) / records


def compiler_seconds(pids: Sequence[int]) -> float:
    """The CPU time of the JIT compiler threads of these processes; 0 for kstore."""
    ticks = 0
    for file in (file for pid in pids for file in Path(f"/proc/{pid}/task").glob("*/stat")):
        with suppress(FileNotFoundError, ProcessLookupError):  # the thread has ended
            name, rest = file.read_text().rsplit(")", 1)
            if "CompilerThre" in name:
                ticks += sum(map(int, rest.split()[11:13]))
    return ticks / TICKS
