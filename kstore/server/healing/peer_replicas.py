"""The other replicas of a partition and its archive, as sources of intact batches."""

from kstore._native.batches.batch import RecordBatch
from kstore.cluster.image import PartitionImage
from kstore.errors import BrokerUnreachableError, CorruptRecordError, InvalidRequestError
from kstore.errors.names import error_name
from kstore.log.partition.partition_log import PartitionLog
from kstore.protocol.messages.fetch import FetchResponse
from kstore.replica.peer_questions import (
    CHECK_RACK,
    FETCH_VERSION,
    READ_RACK,
    begins_with,
    read_request,
    result_in,
    sound_batches,
)
from kstore.server.context import Context
from kstore.server.healing.archived_copy import read_archived
from kstore.server.healing.workers import NotNowError, Workers

# It takes the place of a broker id.
ARCHIVE = -1


class PeerReplicas:
    def __init__(self, context: Context, workers: Workers, log: PartitionLog) -> None:
        self._context = context
        self._workers = workers
        self._log = log

    def ids(self, *, only_in_sync: bool = False) -> list[int]:
        """Those in the ISR come first. Raises NotNowError."""
        if not self._context.backend.has_other_brokers:
            return []
        state: PartitionImage | None = self._context.topics.image.partition(self._log.topic_partition)
        if state is None:
            raise NotNowError("its replicas are not known")
        found = dict.fromkeys([*state.isr, *(() if only_in_sync else state.replicas)])
        return [each for each in found if each != self._context.node_id]

    def sources(self) -> list[int]:
        """A follower needs no archive, because its leader is repaired from there. Raises NotNowError."""
        partition = self._context.replicas.partitions.get(self._log.topic_partition)
        is_follower = partition is not None and partition.leader is None
        return self.ids() if is_follower or not self._log.config.remote_storage_enable else [*self.ids(), ARCHIVE]

    def is_in_sync(self, peer: int) -> bool:
        state = self._context.topics.image.partition(self._log.topic_partition)
        return state is None or peer in (*state.isr, ARCHIVE)

    async def read(self, peer: int, offset: int, end_offset: int) -> list[RecordBatch]:
        """Committed batches from `offset` on, or none if compaction has left none up to `end_offset`.

        Raises CorruptRecordError if the peer has no intact batch there, and NotNowError.
        """
        if peer == ARCHIVE:
            partition = self._context.replicas.partitions.get(self._log.topic_partition)
            records = await read_archived(None if partition is None else partition.archive, offset)
            return await self._workers.run(sound_batches, records, offset)
        if self._ends_before(peer, offset):
            raise CorruptRecordError(f"broker {peer} has yet to fetch offset {offset} from here")
        result = await self._ask(peer, offset, READ_RACK)
        if result.error_code not in (0, CorruptRecordError.code):
            raise NotNowError(f"broker {peer} responds {error_name(result.error_code)}")
        if not result.error_code and not result.records:
            if result.high_watermark < end_offset:
                raise NotNowError(f"broker {peer} has only the records below {result.high_watermark}")
            return []
        batches = await self._workers.run(sound_batches, bytes(result.records or b""), offset)
        if len(batches) == 1 and (lone := batches[0]).base_offset > offset:
            again = await self._ask(peer, lone.last_offset, READ_RACK)
            if not await self._workers.run(begins_with, bytes(again.records or b""), lone):
                raise NotNowError(f"broker {peer} does not confirm the batch at offset {lone.base_offset}")
        if batches:
            return batches
        await self._ask(peer, offset, CHECK_RACK)
        raise CorruptRecordError(f"offset {offset} is damaged on broker {peer} too")

    def _ends_before(self, peer: int, offset: int) -> bool:
        partition = self._context.replicas.partitions.get(self._log.topic_partition)
        state = None if partition is None or partition.leader is None else partition.leader.followers.get(peer)
        return state is not None and 0 <= state.end_offset <= offset

    async def _ask(self, peer: int, offset: int, rack: str) -> FetchResponse.PartitionData:
        brokers = self._context.other_brokers
        partition = self._context.replicas.partitions.get(self._log.topic_partition)
        if brokers is None or partition is None or partition.log is not self._log:
            raise NotNowError("this replica has no role")
        try:
            return result_in(await brokers.ask(peer, read_request(partition, offset, rack), FETCH_VERSION))
        except (BrokerUnreachableError, InvalidRequestError) as error:
            raise NotNowError(f"broker {peer}: {error}") from error
