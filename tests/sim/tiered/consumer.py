"""A consumer that often returns to old records, and checks that no answer skips one or brings a deleted one back."""

import asyncio
from typing import TYPE_CHECKING, Any

from kstore._native.batches.batch import RecordBatch
from kstore.errors import CorruptRecordError
from kstore.model import EARLIEST_TIMESTAMP, LATEST_TIMESTAMP
from kstore.protocol.messages.fetch import FetchRequest
from kstore.protocol.messages.list_offsets import ListOffsetsRequest
from tests.sim.clients import OFFSET_OUT_OF_RANGE, Consumer
from tests.sim.invariants import Violation

if TYPE_CHECKING:
    from tests.sim.tiered.world import TieredWorld


class TieredConsumer(Consumer):
    world: TieredWorld

    async def _poll(self) -> bool:
        """A response has only one block of the archive, so a consumer that is behind fetches again at once."""
        while (is_answered := await super()._poll()) and self.position < self.world.judge.history_of(
            *self.key
        ).end - 20:
            if self.choose.random() < 0.2:
                break
            await asyncio.sleep(0.01)
        return is_answered

    async def _ask_for_end(self) -> bool:
        committed = self.world.judge.history_of(*self.key).committed
        if committed and not self.world.is_quiet:
            timestamp = RecordBatch(self.choose.choice(committed).content).max_timestamp
            offset = await self._list_offset(self.choose.choice((EARLIEST_TIMESTAMP, timestamp, timestamp)))
            if offset is not None and 0 <= offset < self.position and self.choose.random() < 0.5:
                self.position, self._epoch = offset, -1
        return await super()._ask_for_end()

    async def ask(self, host: str, request: Any, version: int) -> Any:
        world = self.world
        # A leader that has been replaced knows neither of later deletions nor of later records.
        replica = world.broker(host).partition(self.key) if world.leads(host, self.key) else None
        known = range(world.admin.confirmed_starts[self.key], replica.log.high_watermark) if replica else range(0)
        answer = await super().ask(host, request, version)
        if answer is not None and isinstance(request, FetchRequest) and answer.responses:
            self._check_fetch(host, answer.responses[0].partitions[0], known)
        elif answer is not None and isinstance(request, ListOffsetsRequest):
            asked, result = request.topics[0].partitions[0], answer.topics[0].partitions[0]
            if not result.error_code and asked.timestamp != LATEST_TIMESTAMP:
                self._check_search(host, asked.timestamp, result.offset, known)
        return answer

    def _check_fetch(self, host: str, result: Any, known: range) -> None:
        what = f"{self.name} fetches {self.key} at {self.position} from {host}"
        if result.records and self.position < known.start:
            raise Violation(f"{what}, and gets records, although all below {known.start} were deleted")
        is_refused = result.error_code in (OFFSET_OUT_OF_RANGE, CorruptRecordError.code)
        if is_refused and self.world.deletions.bound(self.key) <= self.position < known.stop:
            raise Violation(f"{what}, and gets error {result.error_code}")

    def _check_search(self, host: str, timestamp: int, offset: int, known: range) -> None:
        what = f"{self.name} asks {host} for the time {timestamp} in {self.key}, and gets offset {offset}"
        if 0 <= offset < known.start:
            raise Violation(f"{what}, although all below {known.start} were deleted")
        first, end = self.world.deletions.bound(self.key), known.stop if offset < 0 else offset
        for batch in self.world.judge.history_of(*self.key).committed:
            is_passed = first <= batch.last and max(first, batch.base) < end
            if is_passed and RecordBatch(batch.content).max_timestamp >= timestamp:
                raise Violation(f"{what}, which skips {max(first, batch.base)}")
            if batch.base <= offset <= batch.last and RecordBatch(batch.content).max_timestamp < timestamp:
                raise Violation(f"{what}, which is too early")
