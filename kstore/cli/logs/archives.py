"""Finds and reads the archives of tiered storage for the commands that only read. Everything raises KstoreError."""

import re
from collections.abc import Iterable, Iterator, Sequence
from itertools import chain, groupby
from typing import NamedTuple

from kstore._native.batches.batch import RecordBatch, iter_batches
from kstore.cli.terminal.errors import UsageError
from kstore.cli.terminal.output import some_of
from kstore.client.stores.archive_files import ArchiveFiles
from kstore.client.stores.background import map_ahead
from kstore.client.stores.catalog import ArchivedTopic, find_topic, list_topics
from kstore.client.stores.opening import open_store
from kstore.client.stores.read_ahead import Part, read_rows
from kstore.embedded.archives.log import ArchivedLog, Caches
from kstore.embedded.readonly.log import ReadonlyLog
from kstore.remote.rows import Row

# The address of a topic's or a partition's folder: the store, the topic's id, and the partition.
FOLDER = re.compile(r"(.+)/[^/]+/[^/]+\.([\w-]{21}[AQgw])(?:/([0-9]{1,9}))?/?")


class Archives(NamedTuple):
    """The part of a store that a command line names."""

    address: str
    topic: str | None = None
    endpoint: str | None = None
    region: str | None = None

    def __str__(self) -> str:
        return self.address

    def partitions(self) -> list[tuple[ArchivedTopic, int]]:
        folder = FOLDER.fullmatch(self.address)
        address, name, partition = folder.groups() if folder else (self.address, self.topic, None)
        if folder and self.topic is not None:
            raise UsageError("the address already names a topic, so leave out --topic")
        store = open_store(address, endpoint=self.endpoint, region=self.region, is_patient=True)
        topics = list_topics(store) if name is None else [find_topic(store, name)]
        if partition is not None:
            topics[0].check_partition(int(partition))
            return [(topics[0], int(partition))]
        counts = zip(topics, map_ahead(lambda topic: topic.partition_count, topics), strict=True)
        return [(topic, number) for topic, count in counts for number in range(count)]

    def logs_of_one_topic(self, numbers: Sequence[int] = ()) -> list[ReadonlyLog]:
        found, caches = self.partitions(), Caches()
        if len(names := sorted({topic.full_name for topic, _ in found})) != 1:
            raise UsageError(f"name one topic of {self.address} with --topic; it has {some_of(names) or 'none'}")
        if missing := set(numbers) - {number for _, number in found}:
            raise UsageError(f"{self.address} has no partition {min(missing)} of '{found[0][0].name}'")
        chosen = [(topic, number) for topic, number in found if not numbers or number in numbers]
        return list(map_ahead(lambda each: ArchivedLog(*each, caches), chosen))


# The position of each batch in its object, with the batch, or with the reason why its block cannot be read.
Walk = Iterator[tuple[int, RecordBatch | str]]


def walk_objects(rows: Iterable[tuple[ArchiveFiles, Row]]) -> Iterator[tuple[ArchiveFiles, Row, Walk]]:
    for (files, row), parts in groupby(read_rows(rows), lambda part: (part.files, part.row)):
        yield files, row, chain.from_iterable(map(_walk, parts))


def _walk(part: Part) -> Walk:
    position = part.position
    if part.damage is not None:
        yield position, part.damage
    for batch in iter_batches(part.block.batches):
        if batch.next_offset > part.row.first_offset and batch.base_offset < part.row.end_offset:
            yield position, batch
        position += batch.size_in_bytes


def is_still_listed(files: ArchiveFiles, row: Row) -> bool:
    """Retention or the removal of its topic may have deleted the object during the run."""
    stored = files.read_manifest()
    current = None if stored is None else stored.manifest.rows.find(row.end_offset - 1)
    return current is not None and current.name == row.name
