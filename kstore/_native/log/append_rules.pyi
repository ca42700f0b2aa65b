from abc import abstractmethod
from collections.abc import Buffer

from kstore._native.batches.batch import RecordBatch
from kstore.log.partition.append import SlowBatchError

CLIENT: str
COORDINATOR: str

def single_batch(buffer: Buffer, position: int, size: int) -> RecordBatch: ...

class AppendRulesCore:
    def check(self, batch: RecordBatch, now_ms: int, origin: str, wait: bool = True) -> RecordBatch: ...
    def stamp(self, batch: RecordBatch, base_offset: int, leader_epoch: int, now_ms: int) -> None: ...

    # The steps that `AppendRules` in `log/partition/append.py` adds:

    @abstractmethod
    def slow_error(self, batch: RecordBatch, now_ms: int, origin: str) -> SlowBatchError:
        """The error that sends the check of a large batch to a thread."""

    @abstractmethod
    def check_each_record(self, batch: RecordBatch, now_ms: int) -> None:
        """Raises an error that lists the invalid records (KIP-467)."""

    @abstractmethod
    def recompress(self, batch: RecordBatch) -> RecordBatch:
        """The same records with the topic's compression."""

class CheckedBatch:
    batch: RecordBatch
    rules: AppendRulesCore
    def __init__(self, batch: RecordBatch, rules: AppendRulesCore) -> None: ...
