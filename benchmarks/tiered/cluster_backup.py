"""`kstore cluster backup` of three brokers with three replicas, into MinIO, which is 30 ms away.

The first copy of 120 partitions takes turns with a bare consumer that uploads the same bytes: it fetches from all
brokers at once, looks only at the offsets, and stores each response. A restore takes turns with a bare download, and
with writing as many bytes to the disk. Then the cluster gets 5,000 records of 500 B per second, in turns with and
without the backup, and last the same load in 2,000 partitions.
"""

import os
import shutil
import subprocess
import tempfile
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from functools import partial
from itertools import count
from pathlib import Path
from statistics import median

from confluent_kafka import Producer

from benchmarks.runner import say
from benchmarks.tiered import backup
from benchmarks.tiered.backup import KSTORE, PARTITIONS, VALUE_BYTES, medians, print_rows, produce, watch_backup
from benchmarks.tiered.relay import Relay
from kstore._native.batches.batch import iter_batches
from kstore.cli.backups.leaders import Leaders
from kstore.cli.backups.reading import RESPONSE_BYTES
from kstore.cli.clients.pool import Pool
from kstore.client.stores.background import map_ahead
from kstore.model import LATEST_TIMESTAMP
from kstore.operations.backups.points.history import History
from tests.fix_minio import Minio, client_environment
from tests.judge.kafka import ZooKeeper
from tests.judge.kstore import KstoreServer

RECORDS_PER_S, WIDE_PARTITIONS = 5000, 2000
# In this time each partition's small extents are merged once, which causes requests too.
LIVE_S, SHORT_LIVE_S = 400, 40


def fill(bootstrap: str, gigabytes: float) -> None:
    producer = Producer({"bootstrap.servers": bootstrap, "linger.ms": 100, "enable.idempotence": True})
    values = [os.urandom(VALUE_BYTES) for _ in range(1000)]
    for number in range(int(gigabytes * 1e9 / VALUE_BYTES)):
        producer.produce("t", values[number % 1000], b"%d" % number)
        if number % 50_000 == 0:
            producer.flush()
    producer.flush()


def copy_bare(bootstrap: str, history: History) -> None:
    def responses():
        while offsets:
            for key, data in leaders.fetch(offsets, RESPONSE_BYTES).items():
                if data and (batches := list(iter_batches(data, allow_partial_tail=True))):
                    offsets[key] = batches[-1].next_offset
                    yield data
                if offsets[key] >= ends[key]:
                    del offsets[key]

    with Pool(bootstrap, 60) as pool:
        (leaders := Leaders(pool)).refresh()
        ends, names = leaders.offsets(leaders.partitions, LATEST_TIMESTAMP), count()
        offsets = dict.fromkeys(ends, 0)
        for _ in map_ahead(lambda data: history.store.write(f"bare/{next(names)}", data), responses(), len, 64 << 20):
            pass


def write_bare(path: Path, size: int) -> None:
    def write(position: int) -> None:
        os.pwrite(file.fileno(), block, position)
        os.fdatasync(file.fileno())

    block = os.urandom(8 << 20)
    with path.open("wb") as file, ThreadPoolExecutor(4) as threads:
        list(threads.map(write, range(0, size, len(block))))


def timed(work, *arguments) -> float:
    began_s = time.monotonic()
    work(*arguments)
    return time.monotonic() - began_s


def main(short: bool = False, rounds: int = 3, gigabytes: float = 5) -> bool:
    with ExitStack() as stack:
        work = Path(stack.enter_context(tempfile.TemporaryDirectory()))
        minio, zookeeper = (
            stack.enter_context(Minio(work / "minio")),
            stack.enter_context(ZooKeeper(work / "zookeeper")),
        )
        settings = ({"broker.id": str(number), "zookeeper.connect": zookeeper.connect} for number in range(3))
        brokers = [stack.enter_context(KstoreServer(work / each["broker.id"], overrides=each)) for each in settings]
        bootstrap, relay = ",".join(each.bootstrap for each in brokers), Relay(minio.port)
        os.environ.update(client_environment(relay.endpoint) | {"KSTORE_BOOTSTRAP_SERVER": bootstrap})
        run = lambda *words: subprocess.run([*KSTORE, *map(str, words)], check=True)  # noqa: E731
        run("topics", "create", "t", "--partitions", PARTITIONS)
        fill(bootstrap, gigabytes)
        relay.delay_s, copies, restores = backup.DELAY_S, [], []
        for number in range(rounds):
            history = History(minio.new_bucket(), endpoint=None, region=None)
            bare_s = timed(copy_bare, bootstrap, history)
            history.store.delete_folder("bare")
            copies.append((bare_s, timed(run, "cluster", "backup", history.address)))
            disk_s = timed(write_bare, work / "file", history.read_header(history.sequences()[-1]).size)
            (work / "file").unlink()
            restores.append((backup.time_download(history), disk_s, backup.time_restore(history, work / "restored")))
            say(f"seconds of the bare copy and ours: {copies[-1]}; of download, disk and restore: {restores[-1]}")
            if number + 1 < rounds:
                shutil.rmtree(minio.directory / "data" / history.address.split("/")[2])
        producer = Producer({"bootstrap.servers": bootstrap, "enable.idempotence": True, "log_level": 0})
        words, load = ["cluster", "backup", history.address], partial(produce, producer, SHORT_LIVE_S, RECORDS_PER_S)
        produce(producer, 5, RECORDS_PER_S)
        say(f"120 partitions: {(live := medians(watch_backup(words, history, relay, load) for _ in range(rounds)))}")
        long_load = partial(produce, producer, LIVE_S, RECORDS_PER_S)
        loads = iter([partial(produce, producer, 1, RECORDS_PER_S), long_load])
        lasting = live if short else watch_backup(words, history, relay, lambda: next(loads)())
        run("topics", "create", "wide", "--partitions", WIDE_PARTITIONS, "--timeout", 300)
        produce(producer, 5, RECORDS_PER_S, "wide")
        wide = medians(watch_backup(words, history, relay, partial(load, "wide")) for _ in range(rounds))
        say(f"for a long time: {lasting}; 2,000 partitions: {wide}")
    return print_rows(
        [
            ("age of the newest record, in s", max(live.greatest_age_s, lasting.greatest_age_s), 10, False),
            ("requests for each point", lasting.requests_per_point, 4, False),
            ("CPU, in % of a core", 100 * lasting.cpu_s_per_point / backup.EVERY_S, 10, False),
            ("memory, in MB", lasting.memory_mb, 150, False),
            ("the producer's p99, of that without a backup", live.p99_ratio, 1.2, False),
            ("rate of the first copy, of a bare one", median(bare / own for bare, own in copies), 0.7, True),
            ("2,000 partitions: CPU time for each point, in s", wide.cpu_s_per_point, 0.3, False),
            (
                "rate of a restore, of the slower of download and disk",
                median(max(bare) / own for *bare, own in restores),
                0.8,
                True,
            ),
        ]
    )
