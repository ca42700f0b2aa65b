"""Cuts a range of offsets at the end of a batch, after about a given number of stored bytes. It reads only headers.

No index leads from a position to an offset, so the search guesses an offset and corrects it by the position of its
batch. A bad cut only costs speed: the readers on both sides check the batches, and report any damage.
"""

from typing import NamedTuple

from kstore.embedded.reading.reader import Fetch
from kstore.embedded.reading.seams import first_batch_of, locate
from kstore.errors import KstoreError

MAX_GUESSES = 6
# A cut is good enough if its size is between these parts of the wanted one.
LEAST_PART, MOST_PART = 0.75, 1.1


class Cut(NamedTuple):
    end_offset: int
    # An estimate if the batches are in several segments.
    stored_bytes: int


def find_cut(fetch: Fetch, offset: int, until: int, wanted_bytes: int) -> Cut:
    """`offset` is below `until`. The cut is above `offset`, and at most `until`."""
    try:
        return _search(fetch, offset, until, wanted_bytes)
    except KstoreError:
        return Cut(until, wanted_bytes)  # The reader meets the error again, after the records before it.


def _search(fetch: Fetch, offset: int, until: int, wanted_bytes: int) -> Cut:
    records = fetch(offset, wanted_bytes)
    if (first := first_batch_of(records)) is None:
        return Cut(until, 0)
    offset = max(offset, first.base_offset)
    offset_bytes = first.size / max(1, first.last_offset + 1 - first.base_offset)
    count = wanted_bytes / offset_bytes
    if offset >= until or (until - offset <= count and len(records) < wanted_bytes):
        return Cut(until, max(len(records), int((until - offset) * offset_bytes)))
    small: Cut | None = None
    for _ in range(MAX_GUESSES):
        end_offset = min(until, offset + max(1, int(count)))
        if (last := locate(fetch, end_offset - 1)) is None:
            return Cut(until, wanted_bytes)
        end_offset = min(until, max(end_offset, last.last_offset + 1))
        if last.path == first.path:
            size = max(first.size, last.position + last.size - first.position)
        else:
            size = max(len(records) + last.position + last.size, int((end_offset - offset) * offset_bytes))
        cut = Cut(end_offset, size)
        if size <= MOST_PART * wanted_bytes or last == first:
            if size >= LEAST_PART * wanted_bytes or end_offset == until:
                return cut
            small = cut
        elif small is not None:  # The size of the records changes here, so further guesses would swing.
            break
        count = (end_offset - offset) * wanted_bytes / size
    return small or cut
