import asyncio
from collections.abc import Callable

from kstore._native.log.journal import Round
from kstore.log.journal.journal import Journal
from kstore.server.waiting.flusher_core import FlusherCore

POSTPONE_WRITEBACK_MS: int

class RoundWriterCore:
    on_large_round: Callable[[int, int, list[int], float], object]
    large_round_bytes: int
    _order_reader: int
    _order_writer: int
    _report_reader: int
    _report_writer: int

    def __init__(self, journal: Journal, flusher: FlusherCore, loop: asyncio.AbstractEventLoop) -> None: ...
    @property
    def journal(self) -> Journal: ...
    def _hand_over(self, round: Round) -> int: ...
    def on_report(self) -> None: ...
    def finish_round(self) -> int: ...
    def _stop_thread(self) -> None: ...
    def _write_rounds(self) -> None: ...
