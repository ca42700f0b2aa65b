"""The work of `Batch.append` for each record. `embedded/batch.py` has the subclasses."""

from kstore._native.batches.builder import BatchBuilder
from kstore._native.library.encoder import Encoder
from kstore.embedded.batch import Pending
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
