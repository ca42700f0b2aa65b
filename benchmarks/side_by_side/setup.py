"""The versions, the directory and the length of a comparison."""

import shutil
import sys
import tempfile
from collections.abc import Iterator, Mapping
from contextlib import ExitStack, contextmanager
from pathlib import Path
from typing import NamedTuple

from benchmarks.runner import PEER
from benchmarks.side_by_side.brokers import Broker, Versions, running
from benchmarks.side_by_side.load import build_programs
from benchmarks.side_by_side.partitions.clients import build_jar
from tests.judge import home

BENCH_DIRECTORY = home.REPOSITORY / "build" / "bench"
NEEDED_GB = 20


class Setup(NamedTuple):
    versions: Versions
    workplace: Path
    is_short: bool = False
    rounds: int | None = None  # in place of each load's own number of pairs

    @property
    def is_peer_kafka(self) -> bool:
        return self.versions[PEER].startswith("kafka-")

    def pairs(self, full: int, short: int = 2) -> int:
        return self.rounds or (short if self.is_short else full)

    @contextmanager
    def brokers(self) -> Iterator[Mapping[str, Broker]]:
        """Runs one broker of each side."""
        with ExitStack() as stack:
            yield {
                side: stack.enter_context(running(version, self.workplace / side))
                for side, version in self.versions.items()
            }


@contextmanager
def prepared(directory: str | None = None) -> Iterator[Path]:
    """Builds the clients, and yields a new directory for the brokers."""
    if why_not := home.why_kafka_cannot_run():
        sys.exit(f"Kafka cannot run: {why_not}")
    parent = Path(directory or BENCH_DIRECTORY).resolve()
    parent.mkdir(parents=True, exist_ok=True)
    if shutil.disk_usage(parent).free < NEEDED_GB * 1e9:
        sys.exit(f"less than {NEEDED_GB} GB are free in {parent}")
    build_programs()
    build_jar()
    with tempfile.TemporaryDirectory(dir=parent) as name:
        yield Path(name)
