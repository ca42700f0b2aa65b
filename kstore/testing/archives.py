"""The helpers' work on tiered partitions. It is imported only for those."""

from collections.abc import Iterator
from typing import NamedTuple

from kstore._native.batches.batch import iter_batches
from kstore._native.batches.record import Record
from kstore.embedded.reading.isolation import READ_COMMITTED, Isolation, VisibleRange
from kstore.log.segment.transaction_index import AbortedTxn
from kstore.remote.expiry import total_limits, unarchived
from kstore.remote.objects import BLOCK_BYTES
from kstore.remote.outline import spans_of
from kstore.remote.pieces import Piece
from kstore.server.remote import deleting, local_log, releasing
from kstore.server.remote.archive import Archive
from kstore.testing.node import Node
from kstore.testing.waiting import wait_for


class TieredPartition(NamedTuple):
    leader: Node
    archive: Archive

    def read(self, offset: int, end_offset: int, isolation: Isolation) -> Iterator[Record]:
        """The records up to `end_offset`, which is not above the local start."""
        while (offset := max(offset, self.archive.start_offset)) < end_offset:

            async def attempt(offset: int = offset) -> Piece | None:
                return self.archive.read(offset, BLOCK_BYTES)

            piece = wait_for(f"the archive of {self.archive.topic_partition}", lambda: self.leader.host.run(attempt()))
            aborted = [AbortedTxn(*each, -1) for each in piece.aborted if isolation == READ_COMMITTED]
            visible = VisibleRange(end_offset, aborted)
            for batch in iter_batches(piece.batches):
                if not batch.is_control and visible.has(batch):
                    yield from (each for each in batch.records() if offset <= each.offset < end_offset)
            offset = piece.next_offset

    def release_all(self) -> None:
        archive, host = self.archive, self.leader.host

        async def roll() -> int:
            if archive.log.last_stable_offset < archive.log.log_end_offset:
                raise ValueError(f"{archive.topic_partition} has an open transaction, or too few in-sync replicas")
            return archive.log.roll(now_ms=host.clock.now_ms()).base_offset

        async def release() -> bool:
            await self.leader.context.archives.run_all_rounds()
            await releasing.release_up_to(archive, end_offset)
            return archive.log.log_start_offset >= end_offset

        end_offset = host.run(roll())
        wait_for(f"the upload of {archive.topic_partition}", lambda: host.run(release()))

    def apply_retention(self, now_ms: int) -> None:
        archive = self.archive

        async def apply() -> None:
            manifest, log = await archive.confirm(), archive.log
            position = local_log.position_of(log, manifest.end_offset, wait=True)
            local = unarchived(log.segment_facts(now_ms, with_times=True, wait=True), manifest.end_offset, position)
            spans = spans_of(manifest.rows, len(manifest.rows)) + local
            offset = total_limits(log.config).first_kept_offset(spans, log.high_watermark, now_ms)
            await deleting.move_start(archive, offset)

        self.leader.host.run(apply())
