from datetime import timedelta

from kstore._native.batches.builder import BatchBuilder
from kstore._native.batches.record import Record
from kstore.common.times import Time
from kstore.embedded.encoder import Encoder
from kstore.embedded.message import Data, Headers
from kstore.embedded.reading.lookup import Place
from kstore.replica.partition import Partition

class WritableSourceCore:
    encoder: Encoder
    partition: Partition | None

    # The steps that `PartitionSource` and `SharedSource` add:

    def append_batch(self, data: bytearray, now_ms: int, expected_offset: int | None, builder: BatchBuilder) -> int:
        """Appends the batch that `builder` has built, and returns its first offset."""

    def find_record(self, offset: int, place: Place | None = None) -> Record | None:
        """The record with `offset` if a single read finds it."""

class LogCallsCore:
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

        A str is stored as UTF-8. `headers` is a mapping or a list of (name, value) pairs. `timestamp_ms` defaults to
        the current time, and can also be a datetime. `not_before` delays a job: queues do not hand out the record
        before that time. It can also be a timedelta, which counts from now. A delay beyond `retention_ms` raises
        ValueError.

        If you pass `expected_offset` and the record would get a different offset, the call raises OffsetConflictError.
        It can also raise MessageTooLargeError, InvalidRecordError or KafkaStorageError. After any of these errors, the
        log is unchanged, with one exception: if the flush has failed, the log may contain the record when you open it
        again.
        """

    def __getitem__(self, offset: int) -> Record:
        """Returns the record at this offset. A negative offset counts back from the end, so `log[-1]` is the last
        record. Only an offset that is not negative reaches a record of an open or aborted transaction.

        Raises NoSuchRecordError, which is an IndexError, if there is no such record, and CorruptRecordError if it is
        damaged.
        """

    # The steps that `Log` in `log.py` inherits:

    def _get(self, wanted: int) -> Record:
        """`log[offset]` in the cases that the native look-up leaves out."""
