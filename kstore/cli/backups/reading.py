"""Reads ranges of many partitions, and checks their batches."""

from collections.abc import Iterator, Mapping
from itertools import islice
from typing import NamedTuple

from kstore._native.batches.batch import RecordBatch, iter_batches
from kstore.cli.backups.leaders import Leaders
from kstore.cli.terminal.places import Key
from kstore.errors import CorruptRecordError, KafkaError

# A response is large enough for a pack of its own.
RESPONSE_BYTES = 6 << 20
# After the first request, which empties most partitions, a request names only so many.
MAX_BUSY_PARTITIONS = 200


class Piece(NamedTuple):
    """Whole batches of one partition. Without any, its leader has deleted the offset that was asked for."""

    key: Key
    batches: list[RecordBatch]

    @property
    def content(self) -> memoryview:
        first, last = self.batches[0], self.batches[-1]
        return memoryview(first.buffer)[first.position : last.position + last.size_in_bytes]


def read_ranges(leaders: Leaders, ranges: Mapping[Key, range], response_bytes: int = RESPONSE_BYTES) -> Iterator[Piece]:
    """The batches that cover each range. If compaction has removed its end, the next batch shows that.

    A partition that is given up ends early. Raises RepeatError and CommandError.
    """
    unread = {key: each for key, each in ranges.items() if each and leaders.is_served(key)}
    most = len(unread)
    while unread:
        asked = {key: each.start for key, each in islice(unread.items(), most)}
        has_progress, fetched = False, leaders.fetch(asked, response_bytes)
        for key in asked:
            if key not in fetched:
                del unread[key]
            elif (data := fetched.pop(key)) is None:
                del unread[key]
                yield Piece(key, [])
            elif data:
                batches, rest = _whole_batches(leaders, key, data, unread[key])
                if rest == unread[key]:
                    continue
                if rest:
                    unread[key] = rest
                else:
                    del unread[key]
                if batches:
                    leaders.note_progress(key)
                    yield Piece(key, batches)
            else:
                continue
            has_progress = True
        if not has_progress:
            leaders.fail({key: f"its leader sends no batch at offset {offset}" for key, offset in asked.items()})
        # As many more as have been completed, so that 2,000 short ranges do not take many requests.
        most = max(MAX_BUSY_PARTITIONS, 2 * (len(asked) - len(asked.keys() & unread.keys())))


def _whole_batches(leaders: Leaders, key: Key, data: bytes, wanted: range) -> tuple[list[RecordBatch], range]:
    """Returns the intact batches in the range, and the rest of it."""
    batches: list[RecordBatch] = []
    next_offset = wanted.start
    try:
        for batch in iter_batches(data, allow_partial_tail=True):
            if next_offset >= wanted.stop:
                break
            batch.ensure_valid()
            if batch.last_offset < next_offset or (batches and batch.base_offset < next_offset):
                raise CorruptRecordError(f"a batch has the offset {batch.base_offset}")
            batches.append(batch)
            next_offset = batch.next_offset
    except KafkaError as error:
        if not batches:
            leaders.fail({key: f"offset {next_offset} cannot be read: {error}"})
            return [], range(0)
    return batches, range(next_offset, wanted.stop)
