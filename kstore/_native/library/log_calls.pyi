from kstore._native.batches.record import Record
from kstore._native.library.encoder import Encoder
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
    ) -> int:
        """Appends a record and returns its offset.

        A str is stored as UTF-8. `headers` are (name, value) pairs, or a mapping. `timestamp_ms` may be a datetime, and
        is the current time by default. If the next offset is not `expected_offset`, OffsetConflictError is raised. Also
        raises MessageTooLargeError, InvalidRecordError, KafkaStorageError. The log is then unchanged.
        """

    def __getitem__(self, offset: int) -> Record:
        """The record with this offset. A negative one counts back from the end of the records."""

    # The steps that `Log` inherits from `embedded/reading/readable.py`:

    def _get(self, wanted: int) -> Record:
        """`log[offset]` in the cases that the native look-up leaves out."""
