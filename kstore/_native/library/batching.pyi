from abc import abstractmethod
from collections.abc import Sequence
from datetime import timedelta

from kstore._native.batches.builder import BatchBuilder
from kstore._native.library.encoder import Encoder
from kstore.embedded.batch import Filling, Pending
from kstore.embedded.message import Data, Headers
from kstore.times import Time

class FillingCore:
    builder: BatchBuilder

class PendingCore:
    _index: int

class BatchCore:
    _encoder: Encoder
    _error: BaseException | None
    _last_pending: PendingCore | None
    _limit: int
    _pending_type: type[PendingCore]

    def _add(self, filling: FillingCore, full: FillingCore | None) -> bool: ...
    def append(
        self,
        value: Data,
        *,
        key: Data = None,
        headers: Headers = (),
        timestamp_ms: Time | None = None,
        not_before: Time | timedelta | None = None,
    ) -> Pending:
        """Adds a record to the batch, which is written shortly afterwards. Returns a `Pending`, which gives the
        record's offset once it is written.

        Raises KstoreError if an earlier batch could not be written, MessageTooLargeError if the record is too large,
        and RuntimeError if the writer thread cannot be started.
        """

    # The steps that `Batch` in `embedded/batch.py` adds:

    @abstractmethod
    def _begin_filling(
        self,
        full: Filling | None,
        timestamp: int,
        key: bytes | None,
        value: bytes | None,
        headers: Sequence[tuple[bytes, bytes | None]],
    ) -> Filling | None:
        """Starts the batch after `full` with this record. None if another thread has started one meanwhile."""
