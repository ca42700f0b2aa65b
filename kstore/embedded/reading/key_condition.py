"""The part of `Table.put` that runs under the lock of the log's appends.

The table has compared the key's latest record without that lock. This condition then only has to search the records
that were appended since. So writers of other keys can neither fail the call nor make it start again.
"""

from operator import attrgetter

from kstore.embedded.reading import reader
from kstore.embedded.reading.piece import piece_of
from kstore.embedded.reading.truncation_watch import TruncationWatch
from kstore.errors import KafkaStorageError, KstoreError, OffsetOutOfRangeError

PIECE_BYTES = 1024 * 1024


class OutdatedError(KstoreError):
    """The comparison has to be repeated. `offset` is that of a later record of the key, or None after a cut."""

    def __init__(self, offset: int | None) -> None:
        super().__init__()
        self.offset = offset


class KeyCondition:
    """Holds if the log has no record with `key` from `offset` on, and was not truncated since `watch` was created."""

    def __init__(self, key: bytes, offset: int, watch: TruncationWatch) -> None:
        self._key = key
        self._offset = offset
        self._watch = watch

    def check(self, fetch: reader.Fetch, end_offset: int) -> None:
        """Raises OutdatedError, KafkaError. `fetch` also returns the records that are not visible to readers yet."""
        offset = self._offset
        if self._watch.is_due(offset, end_offset):
            raise OutdatedError(None)
        while offset < end_offset:
            try:
                batches = reader.content(fetch(offset, PIECE_BYTES))
            except OffsetOutOfRangeError:
                raise OutdatedError(None) from None
            except OSError as error:
                raise KafkaStorageError(f"reading offset {offset}: {error}") from error
            piece = piece_of(batches, offset, end_offset)
            if self._key in map(attrgetter("key"), piece):  # This loop runs no Python code.
                records = piece_of(batches, offset, end_offset)
                raise OutdatedError(next(record.offset for record in records if record.key == self._key))
            if piece.next_offset == offset:
                raise KafkaStorageError(f"the log ends at offset {end_offset}, but offset {offset} cannot be read")
            offset = piece.next_offset
