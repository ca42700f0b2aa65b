"""Finds the archived partitions at an address, and reads their objects by batches. Everything raises KstoreError."""

import re
from collections.abc import Iterable, Iterator
from itertools import chain, groupby

from kstore._native.batches.batch import RecordBatch, iter_batches
from kstore.client.stores.archive_files import ArchiveFiles
from kstore.client.stores.background import map_ahead
from kstore.client.stores.catalog import ArchivedTopic, find_topic, list_topics
from kstore.client.stores.opening import open_store
from kstore.client.stores.read_ahead import Part, read_rows
from kstore.remote.rows import Row

# The address of a topic's or a partition's folder: the store, the topic's id, and the partition.
FOLDER = re.compile(r"(.+)/[^/]+/[^/]+\.([\w-]{21}[AQgw])(?:/([0-9]{1,9}))?/?")


def find_partitions(
    address: str, *, topic: str | None, endpoint: str | None, region: str | None
) -> list[tuple[ArchivedTopic, int]]:
    """The address is that of a store, or of a folder in it. Raises ValueError for both a folder and a `topic`."""
    folder = FOLDER.fullmatch(address)
    if folder and topic is not None:
        raise ValueError("the address already names a topic, so leave out topic=")
    root, name, partition = folder.groups() if folder else (address, topic, None)
    store = open_store(root, endpoint=endpoint, region=region, is_patient=True)
    topics = list_topics(store) if name is None else [find_topic(store, name)]
    if partition is not None:
        topics[0].check_partition(int(partition))
        return [(topics[0], int(partition))]
    counts = zip(topics, map_ahead(lambda each: each.partition_count, topics), strict=True)
    return [(each, number) for each, count in counts for number in range(count)]


# The position of each batch in its object, with the batch, or with the reason why its block cannot be read.
type Walk = Iterator[tuple[int, RecordBatch | str]]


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
