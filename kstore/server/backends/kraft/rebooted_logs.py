"""Completes the logs of a broker that may have lost records, before it leads with them (rule compare-before-leading).

KRaft controllers elect the first eligible replica that returns, and compare no logs. A restored snapshot or a damaged
end looks like a power cut, so the elected broker first appends the records with which other replicas continue its log.
Until then it acts as if the partition had no leader, so no follower truncates.

The records of one other replica are enough, because every acknowledged record is on at least two disks.
"""

import asyncio
import logging
from asyncio.tasks import sleep
from collections.abc import Awaitable, Callable, Collection
from contextlib import closing
from dataclasses import dataclass, field
from typing import TYPE_CHECKING

from kstore._native.replica.leader import effective_min_isr
from kstore.client.broker_client import BrokerClient
from kstore.cluster.image import PartitionImage
from kstore.errors import (
    NONE,
    BrokerUnreachableError,
    DiskWaitError,
    FencedLeaderEpochError,
    InvalidRequestError,
    KafkaError,
)
from kstore.model import NO_LEADER, ZERO_UUID, TopicPartition
from kstore.protocol.messages.fetch import FetchResponse
from kstore.rate_limited_logger import RateLimitedLogger
from kstore.replica.fetcher import NOT_READY_ERRORS
from kstore.replica.log_completion import complete_log, lacks_committed_records
from kstore.replica.partition import Partition
from kstore.replica.peer_questions import FETCH_VERSION, TAIL_RACK, fetch_request, results_in, tail_of
from kstore.server.metadata.lost_logs import may_be_elected
from kstore.server.metadata.member import Member
from kstore.server.replication.peers import client_to

if TYPE_CHECKING:
    from kstore.server.context import Context

log = logging.getLogger(__name__)

TIMEOUT_MS = 3000
RETRY_S = 0.1
# A live replica that does not respond for this long is treated as if its broker were down.
PATIENCE_S = 4
RESPONSE_BYTES = 10 << 20
WAITING_LINE_S = 30


@dataclass
class Comparison:
    """The progress of one partition in the leader epoch in which this broker was elected."""

    leader_epoch: int
    began_s: float
    # The replicas that have no further records.
    finished: set[int] = field(default_factory=set)
    # The highest high watermark that another replica has reported.
    committed_end: int = 0


class RebootedLogs:
    """`lead` begins the leadership of partitions that were held back. `on_compared` is called when no log is left."""

    def __init__(
        self,
        context: "Context",
        member: Member,
        *,
        lead: Callable[[Collection[TopicPartition]], Awaitable[None]],
        on_compared: Callable[[], object],
    ) -> None:
        self._context = context
        self._member = member
        self._lead = lead
        self._on_compared = on_compared
        self._uncompared: set[TopicPartition] = set()
        self._held: dict[TopicPartition, Comparison] = {}
        self._is_running = False
        self._rarely = RateLimitedLogger(log, WAITING_LINE_S)

    def begin(self) -> None:
        """Notes the logs with which this broker may be elected before it has followed a leader."""
        node_id = self._context.node_id
        self._uncompared = {
            TopicPartition(name, index)
            for name, topic in self._member.image.topics.items()
            for index, state in topic.partitions.items()
            if len(state.replicas) > 1 and may_be_elected(state, node_id)
        }
        if not self._uncompared:
            self._on_compared()

    def role_in(self, key: TopicPartition, state: PartitionImage) -> PartitionImage:
        """Returns the state in which this broker takes its role: without a leader, if its log awaits a comparison."""
        if key not in self._uncompared:
            return state
        node_id = self._context.node_id
        if state.leader != node_id:
            self._held.pop(key, None)
            if not may_be_elected(state, node_id) or (state.leader != NO_LEADER and node_id in state.isr):
                self.forget(key)
            return state
        if key not in self._held or self._held[key].leader_epoch != state.leader_epoch:
            self._held[key] = Comparison(state.leader_epoch, self._context.loop.time())
        if not self._is_running:
            self._is_running = True
            self._context.start_task(self._run())
        return state._replace(leader=NO_LEADER)

    def forget(self, key: TopicPartition) -> None:
        """Ends the wait of a log that is complete or deleted."""
        self._held.pop(key, None)
        if key in self._uncompared:
            self._uncompared.remove(key)
            if not self._uncompared:
                self._on_compared()

    async def _run(self) -> None:
        try:
            while self._held and not self._member.is_stopping:
                await sleep(RETRY_S)
                for broker_id in self._member.image.brokers:
                    await self._copy_from(broker_id)
                complete = [key for key in self._held if self._is_complete(key)]
                for key in complete:
                    self.forget(key)
                await self._lead(complete)
                self._report_waiting()
        finally:
            self._is_running = False

    def _is_complete(self, key: TopicPartition) -> bool:
        comparison, image = self._held[key], self._member.image
        state, partition = image.partition(key), self._context.replicas.partitions.get(key)
        if state is None or partition is None or state.leader_epoch != comparison.leader_epoch:
            return False
        if self._unfinished_replicas(state, comparison) and self._is_patient(comparison):
            return False
        if partition.log.log_end_offset < comparison.committed_end:
            return False
        copies = effective_min_isr(partition.log.config.min_insync_replicas, state.settled_replica_count)
        return copies < 2 or bool(comparison.finished)

    def _report_waiting(self) -> None:
        if waiting := [key for key, each in self._held.items() if not self._is_patient(each)]:
            line = "%s: not served until another replica has started and the logs are compared, partitions=%d"
            self._rarely.log(None, logging.WARNING, line, min(waiting), len(waiting))

    async def _copy_from(self, broker_id: int) -> None:
        """Appends the records of one broker until it has no more, or does not respond."""
        if broker_id == self._context.node_id or not self._unfinished_with(broker_id):
            return
        try:
            endpoint = self._member.endpoint_of(broker_id)
            with closing(client_to(self._context, broker_id, endpoint, "kstore-comparing")) as client:
                while await self._fetch_once(client, broker_id):
                    pass
        except (BrokerUnreachableError, InvalidRequestError, TimeoutError) as error:
            line = "broker %d has not sent the ends of its logs: %s"
            self._rarely.log(broker_id, logging.INFO, line, broker_id, str(error) or "timeout")

    async def _fetch_once(self, client: BrokerClient, broker_id: int) -> bool:
        """Asks one broker for the records behind all unfinished logs. Returns true if that has made progress."""
        if not (partitions := self._unfinished_with(broker_id)):
            return False
        questions = {key: tail_of(each) for key, each in partitions.items()}
        topic_ids = {key: each.log.topic_id or ZERO_UUID for key, each in partitions.items()}
        request = fetch_request(questions, topic_ids, rack=TAIL_RACK, max_bytes=RESPONSE_BYTES)
        async with asyncio.timeout(TIMEOUT_MS / 1000):
            results = results_in(await client.ask(request, FETCH_VERSION, timeout_ms=TIMEOUT_MS), topic_ids)
        # A partition may lack its records only because those of others have filled the response.
        with_records = {key: result for key, result in results.items() if result.records}
        has_progressed = False
        for key, result in (with_records or results).items():
            partition = partitions[key]
            if self._is_held(partition) and partition.log.log_end_offset == questions[key].fetch_offset:
                has_progressed |= await self._take(partition, result, broker_id)
        return has_progressed

    async def _take(self, partition: Partition, result: "FetchResponse.PartitionData", broker_id: int) -> bool:
        """Applies the result for one partition. Returns true if the next fetch would make further progress.

        A replica that reports damage or a failed disk is finished, because the faulty disk is then not this one.
        """
        key, end_offset = partition.topic_partition, partition.log.log_end_offset
        if result.error_code in NOT_READY_ERRORS or result.error_code == FencedLeaderEpochError.code:
            return False
        self._held[key].committed_end = max(self._held[key].committed_end, result.high_watermark)
        try:
            if result.error_code == NONE and await self._complete(partition, result):
                line = "%s: log completed from broker %d, log_end=%d"
                log.info(line, key, broker_id, partition.log.log_end_offset)
                if partition.log.log_end_offset < end_offset:
                    self._held[key].finished.clear()
                return True
        except KafkaError as error:
            self._rarely.log(key, logging.WARNING, "%s: log not completed from broker %d: %s", key, broker_id, error)
        if not self._is_held(partition) or (result.error_code == NONE and lacks_committed_records(partition, result)):
            return False
        self._held[key].finished.add(broker_id)
        return True

    async def _complete(self, partition: Partition, result: "FetchResponse.PartitionData") -> bool:
        """`complete_log` with the waits for the disk that it needs. Raises KafkaError."""
        while self._is_held(partition):
            try:
                return complete_log(partition, result, self._context.clock.now_ms())
            except DiskWaitError:
                await self._context.flusher.until_writable(partition)
        return False

    def _unfinished_with(self, broker_id: int) -> dict[TopicPartition, Partition]:
        return {
            key: partition
            for key, comparison in self._held.items()
            if (state := self._member.image.partition(key)) and broker_id in self._next_sources(state, comparison)
            if (partition := self._context.replicas.partitions.get(key)) and self._is_held(partition)
        }

    def _next_sources(self, state: PartitionImage, comparison: Comparison) -> set[int]:
        """The replicas to ask now. Eligible ones come first, because a stale one may continue the log differently."""
        unfinished = self._unfinished_replicas(state, comparison)
        eligible = {each for each in unfinished if may_be_elected(state, each)}
        return eligible if eligible and self._is_patient(comparison) else unfinished

    def _unfinished_replicas(self, state: PartitionImage, comparison: Comparison) -> set[int]:
        return (self._member.image.brokers.keys() & state.replicas) - comparison.finished - {self._context.node_id}

    def _is_patient(self, comparison: Comparison) -> bool:
        return self._context.loop.time() < comparison.began_s + PATIENCE_S

    def _is_held(self, partition: Partition) -> bool:
        key = partition.topic_partition
        if self._member.is_stopping or self._context.replicas.partitions.get(key) is not partition:
            return False
        return key in self._held and self._held[key].leader_epoch == partition.leader_epoch
