from abc import abstractmethod
from collections.abc import Callable
from datetime import timedelta
from typing import final

from kstore._native.batches.builder import BatchBuilder
from kstore.common.times import Time
from kstore.embedded.batch import Pending
from kstore.embedded.encoder import Encoder
from kstore.embedded.message import Data, Headers
from kstore.log.partition.append import AppendRules
from kstore.replica.partition import Partition

@final
class Filling:
    builder: BatchBuilder
    callbacks: dict[Callable[[], object], None]
    data: bytearray | None
    done: bool
    due: float
    error: BaseException | None
    first_offset: int
    is_awaited: bool
    is_urgent: bool

class PendingCore:
    _index: int

class BatchCore:
    _encoder: Encoder
    _error: BaseException | None
    _last_pending: PendingCore | None
    _limit: int
    _pending_type: type[PendingCore]
    _rules_source: Partition | AppendRules

    @property
    def _full_bytes(self) -> int: ...
    def _drop_first(self) -> None: ...
    def _has_room(self) -> bool: ...
    def _add(self, filling: Filling, full: Filling | None) -> bool: ...
    def _end_filling(self, filling: Filling | None) -> int: ...
    def _build_next(self) -> bool: ...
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

        Raises MessageTooLargeError if the record is too large, InvalidRecordError if a compacted log needs its key, and
        InvalidTimestampError if the log does not allow its timestamp. The other records are not affected by these.
        Raises KstoreError if an earlier batch could not be written, and RuntimeError if the writer thread cannot be
        started.
        """

    # The steps that `Batch` in `batch.py` adds:

    @abstractmethod
    def _check_size(self, alone: BatchBuilder) -> None:
        """Raises MessageTooLargeError if the log would refuse this batch of one record."""

    @abstractmethod
    def _check_record(self, rules: AppendRules, alone: BatchBuilder, now_ms: int) -> None:
        """Raises the log's error if it would refuse the key or the timestamp of this one record."""

    @abstractmethod
    def _add_rarely(self, filling: Filling, full: Filling | None) -> bool:
        """As `_add`, for an append that may have to wait for room, start the writer, write, or raise an error."""

    @abstractmethod
    def _write_if_no_writer(self) -> None:
        """Does the writer's work under gevent and at the exit."""
