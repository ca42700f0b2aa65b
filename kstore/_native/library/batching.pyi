"""The work of `Batch.append` for each record. `embedded/batch.py` has the subclasses."""

from abc import abstractmethod
from collections.abc import Sequence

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
    _limit: int
    _pending_type: type[PendingCore]

    def _add(self, filling: FillingCore, full: FillingCore | None) -> bool:
        """Adds `filling` to `_unwritten`. False if the batch is closed, or another one than `full` is being filled."""

    def append(
        self, value: Data, *, key: Data = None, headers: Headers = (), timestamp_ms: Time | None = None
    ) -> Pending:
        """Adds a record to the batch, which is written soon."""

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
