"""Tiered topics under faults. The store is a directory, because S3 would refuse the brokers' shifted clocks."""

import subprocess
import sys
from collections.abc import Container
from pathlib import Path

from kstore.cli.clients.pool import Pool
from kstore.cli.clients.survey import Survey
from kstore.cli.inspection.offsets import offsets_at
from kstore.cli.inspection.problems import read_problems
from kstore.model import EARLIEST_TIMESTAMP
from kstore.server.remote.figures import KINDS
from tests.chaos.cluster import Cluster, eventually
from tests.judge.tiered_kafka import kstore_settings

# A segment lasts a few seconds, and leaves the disk soon after. So a reader that falls behind needs the archive.
TOPIC_CONFIGS = {
    "remote.storage.enable": "true",
    "segment.bytes": "262144",
    "segment.ms": "3000",
    "local.retention.bytes": "5000",
    "file.delete.delay.ms": "1000",
}


def store_in(directory: Path) -> Path:
    return directory / "store"


def broker_settings(directory: Path) -> dict[str, str]:
    return kstore_settings(store_in(directory))


def initialize_store(cluster: Cluster) -> None:
    words = ["remote", "init", store_in(cluster.directory).as_uri(), "-b", cluster.bootstrap]
    subprocess.run([sys.executable, "-m", "kstore.cli.main", *words], check=True, stdout=subprocess.DEVNULL)


class StoreAway:
    """The store is not mounted."""

    def begin(self, cluster: Cluster) -> str:
        if store_in(cluster.directory).exists():
            store_in(cluster.directory).rename(cluster.directory / "store-away")
        return "the store is away"

    def end(self, cluster: Cluster) -> None:
        if not store_in(cluster.directory).exists():
            (cluster.directory / "store-away").rename(store_in(cluster.directory))


def wait_until_archived(cluster: Cluster, topic: str, *, expected: Container[tuple[str, str]] = ()) -> int:
    """Asserts that all replicas have released records, and that no person is needed. Returns the archived bytes.

    `expected` has the kind and the topic of each alarm that the test has caused on purpose.
    """
    replicas = [
        cluster.brokers[number].partition_directory(topic, index)
        for index, numbers in cluster.replicas(topic).items()
        for number in numbers
    ]
    eventually(
        lambda: [each for each in replicas if (each / f"{0:020d}.log").exists()], wanted=[].__eq__, what="released"
    )
    with Pool(cluster.bootstrap, 30) as pool:
        problems = eventually(
            lambda: read_problems(Survey(pool)),
            wanted=lambda found: not any(each.waiting_bytes for key, each in found.archives.items() if key[0] == topic),
            what="all is uploaded",
        )
        keys = [(topic, index) for index in cluster.replicas(topic)]
        assert offsets_at(Survey(pool), keys, EARLIEST_TIMESTAMP) == dict.fromkeys(keys, 0)
    alarms = [row for row in problems.rows if row["kind"] in KINDS.values()]
    assert [row for row in alarms if (row["kind"], row["topic"]) not in expected] == []
    return sum(problems.archives[key].archived_bytes for key in keys)
