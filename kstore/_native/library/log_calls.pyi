from datetime import timedelta

from kstore._native.batches.builder import BatchBuilder
from kstore._native.batches.record import Record
from kstore._native.library.encoder import Encoder
from kstore._native.library.lookup import Place
from kstore.embedded.message import Data, Headers
from kstore.times import Time

class LogCallsCore:
    _encoder: Encoder

    def append(
        self,
        value: Data,
        *,
        key: Data = None,
        headers: Headers = (),
        timestamp_ms: Time | None = None,
        expected_offset: int | None = None,
        not_before: Time | timedelta | None = None,
    ) -> int:
        """Appends a record and returns its offset.

        A str is stored as UTF-8. `headers` are (name, value) pairs, or a mapping. `timestamp_ms` may be a datetime, and
        is the current time by default. If the next offset is not `expected_offset`, OffsetConflictError is raised. Also
        raises MessageTooLargeError, InvalidRecordError, KafkaStorageError. The log is then unchanged.

        A queue hands the record out only from `not_before` on, which is a time, or a timedelta from now.
        """

    def __getitem__(self, offset: int) -> Record:
        """The record with this offset. A negative one counts back from the end of the records."""

    # The steps that `Log` in `embedded/log.py` adds or inherits:

    def _append_batch(self, data: bytearray, now_ms: int, expected_offset: int | None, builder: BatchBuilder) -> int:
        """Appends the batch that `builder` has built, and returns its first offset."""

    def _find_record(self, offset: int, place: Place | None = None) -> Record | None:
        """The record with `offset` if a single read finds it."""

    def _get(self, wanted: int) -> Record:
        """`log[offset]` in the cases that the native look-up leaves out."""
