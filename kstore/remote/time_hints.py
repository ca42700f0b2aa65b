"""The smallest timestamps in ranges of offsets, with which a scan skips later records.

    for each range, by rising offsets:  first offset i64 | end offset i64 | smallest timestamp i64

The header of a manifest has this table in base64. Offsets without a hint may have any timestamp.
"""

from base64 import b64decode, b64encode
from collections.abc import Iterable, Iterator
from contextlib import suppress
from itertools import pairwise
from struct import Struct
from typing import NamedTuple

from kstore._native.batches.batch import iter_batches
from kstore.errors import KafkaError
from kstore.remote.envelope import pack_table
from kstore.remote.objects import Footer

HINT = Struct("<qqq")
MAX_HINTS = 1024
# A block gets no hint if one of its batches decompresses to more than this.
MAX_RECORDS_BYTES = 64 << 20


class Hint(NamedTuple):
    first_offset: int
    end_offset: int
    min_timestamp: int


def hints_of(batches: bytes, footer: Footer) -> Iterator[Hint]:
    """Walks all records, because the first timestamp of a batch need not be its smallest."""
    for block in footer.blocks:
        with suppress(KafkaError):
            found = iter_batches(memoryview(batches)[block.position : block.position + block.size])
            smallest = min(each.check_records(MAX_RECORDS_BYTES, consecutive=False).min_timestamp for each in found)
            yield Hint(block.first_offset, block.end_offset, smallest)


def within(hints: Iterable[Hint], start_offset: int, end_offset: int) -> list[Hint]:
    kept = [each for each in hints if each.end_offset > start_offset and each.first_offset < end_offset]
    if not kept or start_offset >= end_offset:
        return []
    kept[0] = kept[0]._replace(first_offset=max(kept[0].first_offset, start_offset))
    kept[-1] = kept[-1]._replace(end_offset=min(kept[-1].end_offset, end_offset))
    return kept


def encode_hints(hints: Iterable[Hint]) -> str:
    """Merges the neighbours with the fewest offsets until the table fits."""
    kept = list(hints)
    spans = _spans(kept)
    while len(kept) > MAX_HINTS:
        index = spans.index(min(spans))
        kept[index : index + 2] = [_merged(kept[index], kept[index + 1])]
        around = slice(max(0, index - 1), index + 2)
        spans[around] = _spans(kept[around])
    return b64encode(pack_table(HINT, kept)).decode()


def _spans(hints: list[Hint]) -> list[int]:
    return [later.end_offset - earlier.first_offset for earlier, later in pairwise(hints)]


def _merged(earlier: Hint, later: Hint) -> Hint:
    """Nothing is known about the offsets in a gap, so only the larger neighbour of a gap stays."""
    if earlier.end_offset < later.first_offset:
        return max(earlier, later, key=lambda hint: hint.end_offset - hint.first_offset)
    return Hint(earlier.first_offset, later.end_offset, min(earlier.min_timestamp, later.min_timestamp))


def decode_hints(text: str) -> list[Hint]:
    """An invalid table counts as an empty one."""
    try:
        table = b64decode(text, validate=True)
    except ValueError:
        return []
    if len(table) % HINT.size or len(table) > MAX_HINTS * HINT.size:
        return []
    hints = list(map(Hint._make, HINT.iter_unpack(table)))
    is_rising = all(a.end_offset <= b.first_offset < b.end_offset for a, b in pairwise([Hint(0, 0, 0), *hints]))
    return hints if is_rising else []


def ranges_up_to(hints: Iterable[Hint], offsets: range, last_ms: int) -> Iterator[range]:
    """The parts of `offsets` that may contain a timestamp of at most `last_ms`."""
    offset = offsets.start
    for hint in within(hints, offsets.start, offsets.stop):
        if hint.min_timestamp > last_ms:
            if offset < hint.first_offset:
                yield range(offset, hint.first_offset)
            offset = hint.end_offset
    if offset < offsets.stop:
        yield range(offset, offsets.stop)
