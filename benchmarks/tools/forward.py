"""`kstore forward`: its rate and memory on loopback, its use of a link of 32 kbit/s, and its CPU time while idle.

The records have a key and a JSON value of 100 bytes, and go to 6 partitions of a broker that flushes. The share of the
link is the stored size of the committed records, divided by what the link could have carried since the command began.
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
from pathlib import Path
from statistics import median

import kstore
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


def start(log: Path, topic: str, port: int, *options: str) -> subprocess.Popen[bytes]:
    words = ["forward", str(log), topic, "-b", f"127.0.0.1:{port}", *options]
    return subprocess.Popen([sys.executable, "-m", "kstore.cli.main", *words], stderr=subprocess.DEVNULL)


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


def main(rounds: int = 3) -> bool:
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
        topics = [f"fast-{number}" for number in range(rounds)]
        with WireClient(direct) as client:
            for topic in (*topics, "slow"):
                create_topic(client, topic, PARTITIONS)

        runs = []
        for topic in topics:
            began_s = time.monotonic()
            _, status, usage = os.wait4((process := start(log, topic, direct, "--exit-at-end")).pid, 0)
            process.returncode = status
            assert status == 0
            runs.append((RECORDS / (time.monotonic() - began_s), usage.ru_maxrss / 1024))
        rate, memory_mb = (median(each) for each in zip(*runs, strict=True))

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
