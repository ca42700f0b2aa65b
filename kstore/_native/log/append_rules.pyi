"""append_rules.pyx has the documentation."""

from typing_extensions import Buffer

from kstore._native.batches.batch import RecordBatch

CLIENT: str
COORDINATOR: str

def single_batch(buffer: Buffer, position: int, size: int) -> RecordBatch: ...

class AppendRulesCore:
    def check(self, batch: RecordBatch, now_ms: int, origin: str, wait: bool = True) -> RecordBatch: ...
    def stamp(self, batch: RecordBatch, base_offset: int, leader_epoch: int, now_ms: int) -> None: ...
