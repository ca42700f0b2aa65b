"""Finds and reads the archives of tiered storage for the commands that only read. Everything raises KstoreError."""

import re
from collections.abc import Iterator, Sequence
from typing import NamedTuple

from kstore._native.batches.batch import RecordBatch, iter_batches
from kstore.cli.terminal.errors import UsageError
from kstore.cli.terminal.output import some_of
from kstore.client.stores.archive_files import ArchiveFiles
from kstore.client.stores.catalog import ArchivedTopic, find_topic, list_topics
from kstore.client.stores.opening import open_store
from kstore.embedded.archives.log import ArchivedLog, Caches
from kstore.embedded.readonly.log import ReadonlyLog
from kstore.remote.envelope import DamagedArchiveError
from kstore.remote.pieces import locate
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
        return [(topic, number) for topic in topics for number in range(topic.partition_count)]

    def logs_of_one_topic(self, numbers: Sequence[int] = ()) -> list[ReadonlyLog]:
        found, caches = self.partitions(), Caches()
        if len(names := sorted({topic.full_name for topic, _ in found})) != 1:
            raise UsageError(f"name one topic of {self.address} with --topic; it has {some_of(names) or 'none'}")
        if missing := set(numbers) - {number for _, number in found}:
            raise UsageError(f"{self.address} has no partition {min(missing)} of '{found[0][0].name}'")
        return [ArchivedLog(topic, number, caches) for topic, number in found if not numbers or number in numbers]


def walk_object(files: ArchiveFiles, row: Row) -> Iterator[tuple[int, RecordBatch | str]]:
    """The position of each batch of the row, with the batch, or with the reason why its block cannot be read."""
    try:
        footer = files.read_footer(row)
    except DamagedArchiveError as error:
        yield 0, str(error)
        return
    for block in footer.blocks:
        location, position = locate(row, footer, block.first_offset), block.position
        try:
            for batch in iter_batches(files.read_block(location).batches) if location.offsets else ():
                if batch.next_offset > row.first_offset and batch.base_offset < row.end_offset:
                    yield position, batch
                position += batch.size_in_bytes
        except DamagedArchiveError as error:
            yield position, str(error)
