from typing import final

PIECE_BYTES: int
UNFINISHED: int

def set_min_small_flushes(count: int) -> int: ...

@final
class ZerosAhead:
    def on_flush(self, now_ms: int) -> None: ...
    def hold_back(self) -> None: ...
