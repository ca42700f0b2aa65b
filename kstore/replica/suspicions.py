"""A follower's questions to its leader about records that may be damaged there (rule check-before-copy).

The partition pauses until the leader has answered. A kstore leader checks the segment first, and repairs it.
"""

from kstore._native.batches.batch import RecordBatch
from kstore.errors import TopicAuthorizationError
from kstore.model import BEYOND_LOG_END
from kstore.protocol.messages.fetch import FetchRequest, FetchResponse
from kstore.replica.partition import Partition
from kstore.replica.peer_questions import CHECK_RACK, begins_with, read_request, result_in


class Suspicion:
    """The fetch at `offset` has brought odd or damaged records."""

    def __init__(self, partition: Partition, offset: int) -> None:
        self.partition = partition
        self.offset = offset

    def request(self) -> FetchRequest:
        return read_request(self.partition, self.offset, CHECK_RACK)

    def is_cleared_by(self, response: FetchResponse) -> bool:
        """Replication must not depend on a Read permission."""
        result = result_in(response)
        return result.error_code == TopicAuthorizationError.code if result.error_code else self._fits(result)

    def _fits(self, result: FetchResponse.PartitionData) -> bool:
        return True


class LoneBatch(Suspicion):
    """The only batch of a response. A cheaper question than that for a check usually clears it."""

    def __init__(self, partition: Partition, offset: int, batch: RecordBatch) -> None:
        super().__init__(partition, offset)
        self._batch = batch


class AfterGap(LoneBatch):
    def request(self) -> FetchRequest:
        return read_request(self.partition, self._batch.last_offset)

    def _fits(self, result: FetchResponse.PartitionData) -> bool:
        """Without records the batch is not committed, which may need this follower."""
        return not result.records or begins_with(bytes(result.records), self._batch)


class FirstOfEpoch(LoneBatch):
    """The leader says where the earlier epochs end (rule divergence-check)."""

    def request(self) -> FetchRequest:
        earlier_epoch = self._batch.partition_leader_epoch - 1
        return read_request(self.partition, BEYOND_LOG_END, rack="", last_fetched_epoch=earlier_epoch)

    def _fits(self, result: FetchResponse.PartitionData) -> bool:
        return 0 <= result.diverging_epoch.end_offset <= self._batch.last_offset
