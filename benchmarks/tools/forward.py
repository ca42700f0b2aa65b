"""`kstore forward`: its rate and memory on loopback, its use of a link of 32 kbit/s, and its CPU time while idle.

The records have a key and a JSON value of 100 bytes, and go to 6 partitions of a broker that flushes. The share of the
link is the stored size of the committed records, divided by what the link could have carried since the command began.
With `--against` it compares only the times on loopback, with those of that checkout's command.
"""

import os
import random
import socket
import subprocess
import sys
import tempfile
import threading
import time
from contextlib import ExitStack, suppress
from itertools import count
from pathlib import Path
from statistics import median
from typing import NamedTuple

import kstore
from benchmarks.report import RELEASE_GOAL, figures_of, report
from benchmarks.runner import run_pairs
from benchmarks.side_by_side.brokers import KAFKA, environment_of, peer_title, versions_of
from tests.judge.java import free_port
from tests.judge.kstore import KstoreServer
from tests.judge.topics import create_topic
from tests.judge.wire_client import WireClient

RECORDS, PARTITIONS = 1_000_000, 6
LINK_BYTES_PER_S, LINK_DELAY_S, LINK_S = 4000, 0.1, 60
IDLE_S = 20


def fill(path: Path) -> None:
    chance = random.Random(0)
    with kstore.Log.open(path) as log, log.batch() as batch:
        for number in range(RECORDS):
            fields = f'"time": {1_800_000_000 + number}.{chance.randrange(1000):03}, "load": {chance.random():.6f}'
            batch.append(f'{{{fields}, "state": "running", "site": "north"}}'.ljust(100), key=f"s{number % 50}")


def carry(source: socket.socket, target: socket.socket, bytes_per_s: float) -> None:
    """The first bytes after a pause wait for the delay of the link."""
    with suppress(OSError):
        while True:
            began_s, data = time.monotonic(), source.recv(500)
            if not data:
                break
            time.sleep(len(data) / bytes_per_s + (LINK_DELAY_S if time.monotonic() - began_s > 0.001 else 0))
            target.sendall(data)
    for each in (source, target):
        with suppress(OSError):
            each.shutdown(socket.SHUT_RDWR)


def relay(server: socket.socket, port: int) -> None:
    with suppress(OSError):
        while True:
            near, far = server.accept()[0], socket.create_connection(("127.0.0.1", port))
            for way in ((near, far, LINK_BYTES_PER_S), (far, near, 10 * LINK_BYTES_PER_S)):
                threading.Thread(target=carry, args=way, daemon=True).start()


def start(log: Path, topic: str, port: int, *options: str, version: str = "kstore") -> subprocess.Popen[bytes]:
    command = [sys.executable, "-m", "kstore.cli.main", "forward", str(log), topic, "-b", f"127.0.0.1:{port}", *options]
    return subprocess.Popen(command, stderr=subprocess.DEVNULL, env=os.environ | environment_of(version))


class Run(NamedTuple):
    time: float
    cpu: float
    memory: float


def forward_all(log: Path, topic: str, port: int, version: str = "kstore") -> Run:
    with WireClient(port) as client:
        create_topic(client, topic, PARTITIONS)
    began_s = time.monotonic()
    _, status, usage = os.wait4((process := start(log, topic, port, "--exit-at-end", version=version)).pid, 0)
    process.returncode = status
    assert status == 0
    return Run(time.monotonic() - began_s, usage.ru_utime + usage.ru_stime, usage.ru_maxrss / 1024)


def compare(log: Path, port: int, against: str, rounds: int) -> None:
    """Each side has its own copy of the log, because the releases keep different files beside it."""
    versions, numbers = versions_of(KAFKA, against), count()
    logs = {side: log.copy(log.with_name(side)) for side in versions}
    runs = run_pairs(versions, lambda side: forward_all(logs[side], f"t{next(numbers)}", port, versions[side]), rounds)
    units = {"time": "s", "cpu": "s"}
    print(report(figures_of("loopback", runs, units, dict.fromkeys(units, RELEASE_GOAL)), peer_title(against)))


def cpu_s(process: subprocess.Popen[bytes]) -> float:
    fields = Path(f"/proc/{process.pid}/stat").read_text().rpartition(")")[2].split()
    return (int(fields[11]) + int(fields[12])) / os.sysconf("SC_CLK_TCK")


def committed_bytes(server: KstoreServer, topic: str) -> int:
    size = 0
    for number in range(PARTITIONS):
        with kstore.Log.open(server.partition_directory(topic, number), readonly=True) as log:
            end = max((each.offset + 1 for each in log), default=0)
            size += sum(len(each) for each in log.read_batches(until=end) if not each.is_control)
    return size


def main(against: str | None = None, rounds: int = 3) -> bool:
    direct, behind = free_port(), free_port()
    with ExitStack() as stack:
        work = Path(stack.enter_context(tempfile.TemporaryDirectory()))
        link = stack.enter_context(socket.create_server(("127.0.0.1", 0)))
        threading.Thread(target=relay, args=(link, behind), daemon=True).start()
        overrides = {
            "listeners": f"IN://127.0.0.1:{direct},WAN://127.0.0.1:{behind}",
            "advertised.listeners": f"IN://127.0.0.1:{direct},WAN://127.0.0.1:{link.getsockname()[1]}",
            "listener.security.protocol.map": "IN:PLAINTEXT,WAN:PLAINTEXT",
            "inter.broker.listener.name": "IN",
        }
        server = stack.enter_context(KstoreServer(work / "data", port=direct, overrides=overrides))
        fill(log := work / "log")
        if against:
            compare(log, direct, against, rounds)
            return False
        topics = [f"fast-{number}" for number in range(rounds)]
        runs = [forward_all(log, topic, direct) for topic in topics]
        rate, memory_mb = RECORDS / median(each.time for each in runs), median(each.memory for each in runs)

        with WireClient(direct) as client:
            create_topic(client, "slow", PARTITIONS)
        with start(log, "slow", link.getsockname()[1]) as slow, start(log, topics[0], direct) as idle:
            time.sleep(LINK_S - IDLE_S)
            before_s = cpu_s(idle)
            time.sleep(IDLE_S)
            idle_share = (cpu_s(idle) - before_s) / IDLE_S
            link_share = committed_bytes(server, "slow") / (LINK_S * LINK_BYTES_PER_S)
            slow.kill()
            idle.kill()

    rows = [
        (f"loopback: {rate:,.0f} records/s", "at least 100,000", rate >= 100_000),
        (f"loopback: {memory_mb:.0f} MB of memory", "at most 100", memory_mb <= 100),
        (
            f"32 kbit/s, {2 * LINK_DELAY_S} s of delay: {link_share:.0%} of the link",
            "at least 70%",
            link_share >= 0.7,
        ),
        (f"idle: {idle_share:.2%} of a core", "under 1%", idle_share < 0.01),
    ]
    for figure, goal, is_met in rows:
        print(f"{figure:<55} goal: {goal}{'' if is_met else ', missed'}")
    return not all(is_met for _, _, is_met in rows)
