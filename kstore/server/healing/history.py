"""Copies all old records of a compacted log from one replica, because none has the exact bytes of a damaged range.

The old segments stay in use until the copy is complete and a second reading has found the same batches. Otherwise the
peer has compacted meanwhile, and the copy may have a value without its tombstone. Only a follower switches, because a
replica that copies from the leader must have one source (rules exact-fit and one-source).
"""

from asyncio.tasks import sleep
from collections.abc import Callable
from hashlib import sha256

from kstore._native.batches.batch import HEADER_SIZE, RecordBatch
from kstore.log.cleaner.steps import NOTE, RENAME, SWAP
from kstore.log.file_table import CLEANER_OFFSET_CHECKPOINT
from kstore.log.partition.partition_log import PartitionLog
from kstore.log.repair.log_replacement import LogReplacement
from kstore.log.storage.cleaner_notes import NO_NOTES
from kstore.log.storage.disk_space import FileSystemSize
from kstore.server.context import Context
from kstore.server.healing.peer_replicas import PeerReplicas
from kstore.server.healing.workers import POLL_S, NotNowError, Workers, wait_until


class HistoryCopy:
    def __init__(self, context: Context, workers: Workers, peers: PeerReplicas, log: PartitionLog) -> None:
        self._context = context
        self._workers = workers
        self._peers = peers
        self._log = log
        self._start_offset = log.log_start_offset
        self._history = LogReplacement(log, context.clock.now_ms())
        self._require_current = workers.pace(log, self._history.old[0])

    async def run(self, peer: int) -> None:
        """Raises NotNowError, OutdatedError, CleaningAbortedError, KafkaError, OSError."""
        log, history, resigning = self._log, self._history, self._context.replicas.resigning
        disk = await self._workers.run(FileSystemSize, log.log_dir.path)
        if disk.available < 2 * log.size_in_bytes + disk.margin:
            raise NotNowError("the disk has no room for a copy of the log")
        try:
            if await self._read_all(peer, history.add) != await self._read_all(peer, lambda _: None):
                raise NotNowError(f"broker {peer} has compacted during the copy")
            resigning.add(log.topic_partition)
            await wait_until(self._is_follower, "no other replica has become the leader")
            # Open transactions know their positions in the old segments.
            await wait_until(lambda: log.last_stable_offset >= history.end_offset, "a transaction is open")
            await self._make_all_dirty()
            await self._switch()
        finally:
            resigning.discard(log.topic_partition)
            await self._workers.run(history.rewrite.close)

    async def _read_all(self, peer: int, take: Callable[[list[RecordBatch]], None]) -> bytes:
        """Returns a digest of the batch headers, which contain the CRCs."""
        digest, offset, end_offset = sha256(), self._start_offset, self._history.end_offset

        def take_old(batches: list[RecordBatch]) -> None:
            self._require_current(0)
            old = [batch for batch in batches if batch.base_offset < end_offset]
            digest.update(b"".join(batch.memoryview()[:HEADER_SIZE] for batch in old))
            take(old)

        while offset < end_offset and (batches := await self._peers.read(peer, offset, end_offset)):
            await self._workers.run(take_old, batches)
            offset = batches[-1].next_offset
        return digest.digest()

    def _is_follower(self) -> bool:
        partition = self._context.replicas.partitions.get(self._log.topic_partition)
        return partition is not None and partition.leader is None

    async def _make_all_dirty(self) -> None:
        """The peer may have compacted less, and no tombstone may go before its value (rule own-run-first)."""
        log, context = self._log, self._context
        log.first_dirty_offset = -1
        log.store_cleaner_notes(NO_NOTES)
        work = context.replicas.logs.begin_checkpoint(log.log_dir, CLEANER_OFFSET_CHECKPOINT)
        await context.disk_threads.run_in_order(work, context.clock)
        if log.log_dir.checkpoints[CLEANER_OFFSET_CHECKPOINT].has_entry(log.topic_partition):
            raise NotNowError("the cleaner's checkpoint cannot be written")

    async def _switch(self) -> None:
        steps, rewrite = self._history.finish(), self._history.rewrite
        while (step := await self._workers.run(lambda: next(steps, None))) is not None:
            if step == NOTE:
                self._require_current(0)
                rewrite.note()
            elif step == SWAP:
                self._require_current(0)
                if not self._is_follower():
                    raise NotNowError("this replica has become the leader")
                rewrite.swap(self._context.clock.now_ms())
                self._log.generation += 1  # A copy in another directory begins again.
            elif step == RENAME and self._workers.is_here(self._log):
                rewrite.rename()
            else:
                await sleep(POLL_S)
        await self._workers.run(rewrite.sync_names)
