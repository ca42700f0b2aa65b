"""The pause of a producer while a standalone broker with 120 partitions is stopped, joins a cluster, and starts again.

It is the longest wait for an acknowledgement, with librdkafka's default delays between attempts to connect.
"""

import subprocess
import sys
import tempfile
import threading
import time
from pathlib import Path
from statistics import median

from confluent_kafka import Producer

from tests.judge.kafka import ZooKeeper
from tests.judge.kstore import KstoreServer
from tests.judge.topics import create_topic
from tests.judge.wire_client import WireClient

PARTITIONS = 120


def measure(work: Path, connect: str) -> tuple[float, float]:
    """Returns the pause, and the time that the command takes."""
    latencies, is_done = [], threading.Event()

    def produce() -> None:
        producer = Producer({"bootstrap.servers": server.bootstrap, "enable.idempotence": True, "log_level": 0})
        while not is_done.wait(0.01):
            producer.produce("t", "x", str(time.time()), on_delivery=lambda _, each: latencies.append(each.latency()))
            producer.poll(0)
        assert not producer.flush(120)

    with KstoreServer(work / "data") as server:
        with WireClient(server.port) as client:
            create_topic(client, "t", PARTITIONS)
        keys = f"log.dirs={work}/data\nlisteners=PLAINTEXT://{server.bootstrap}\nzookeeper.connect={connect}\n"
        (file := work / "server.properties").write_text(keys)
        (thread := threading.Thread(target=produce)).start()
        time.sleep(2)
        server.stop()
        began_s, words = time.monotonic(), ["cluster", "join", "--server-config", file, "--execute"]
        subprocess.run([sys.executable, "-m", "kstore.cli.main", *words], stdout=subprocess.DEVNULL, check=True)
        command_s, server.arguments = time.monotonic() - began_s, [str(file)]
        server.start()
        is_done.set()
        thread.join()
    return max(latencies), command_s


def main(rounds: int = 5) -> None:
    with tempfile.TemporaryDirectory() as work, ZooKeeper(Path(work, "zookeeper")) as zookeeper:
        runs = [measure(Path(tempfile.mkdtemp(dir=work)), f"{zookeeper.connect}/{number}") for number in range(rounds)]
    pause_s, command_s = (median(each) for each in zip(*runs, strict=True))
    print(f"the producer pauses for {pause_s:.1f} s, of which `kstore cluster join` takes {command_s:.1f} s")
