"""Completes the logs of a broker that may have lost records, before it leads with them (rule compare-before-leading).

KRaft controllers elect the first eligible replica that returns, and compare no logs. A restored snapshot or a damaged
end looks like a power cut, so the elected broker first appends the records with which other replicas continue its log.
Until then it acts as if the partition had no leader, so no follower truncates.
"""

import asyncio
import logging
from asyncio.tasks import sleep
from collections.abc import Awaitable, Callable, Collection, Iterator
from contextlib import closing
from typing import TYPE_CHECKING

from kstore._native.log.log import effective_min_isr
from kstore.client.broker_client import BrokerClient
from kstore.cluster.image import PartitionImage
from kstore.common.isolation import isolated
from kstore.common.rate_limited_logger import RateLimitedLogger
from kstore.errors import (
    NONE,
    BrokerUnreachableError,
    DiskWaitError,
    FencedLeaderEpochError,
    InvalidRequestError,
    KafkaError,
    KafkaStorageError,
)
from kstore.errors.names import error_name
from kstore.model import NO_LEADER, ZERO_UUID, TopicPartition
from kstore.protocol.messages.fetch import FetchResponse
from kstore.replica.completion_sources import CompletionSources, Peers
from kstore.replica.fetcher import DENIALS, NOT_READY_ERRORS
from kstore.replica.log_completion import complete_log, lacks_committed_records
from kstore.replica.partition import Partition
from kstore.replica.peer_questions import FETCH_VERSION, TAIL_RACK, fetch_request, results_in, tail_of
from kstore.server.metadata.catalog import log_config
from kstore.server.metadata.lost_logs import may_be_elected
from kstore.server.metadata.member import Member
from kstore.server.replication.peers import client_to

if TYPE_CHECKING:
    from kstore.server.context import Context

log = logging.getLogger(__name__)

TIMEOUT_MS = 3000
RETRY_S = 0.1
# A replica that is not eligible, and does not respond for this long, is treated as if its broker were down.
PATIENCE_S = 4
RESPONSE_BYTES = 10 << 20
WAITING_LINE_S = 30
# These errors say nothing about the other replica's log.
UNANSWERED = frozenset((*NOT_READY_ERRORS, *DENIALS, FencedLeaderEpochError.code))


class RebootedLogs:
    """`lead` begins the leadership of partitions that were held back. `on_compared` is called when no log is left."""

    def __init__(
        self,
        context: Context,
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
        self._held: dict[TopicPartition, CompletionSources] = {}
        # For each live broker, when it was first seen alive or has last sent something useful.
        self._heard_s: dict[int, float] = {}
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
            config = log_config(self._context.config, self._member.image.topic_config(key.topic))
            copies = effective_min_isr(config.min_insync_replicas, state.settled_replica_count)
            self._held[key] = CompletionSources(
                state.leader_epoch, 0 if config.unclean_leader_election_enable else copies
            )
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
        """Completes and releases the held logs, until none is left."""
        self._heard_s.clear()
        began_s = self._context.loop.time()
        try:
            while self._held and not self._member.is_stopping:
                await sleep(RETRY_S)
                with isolated("completing logs from other replicas"):
                    for broker_id in self._member.image.brokers.keys() - {self._context.node_id}:
                        await self._copy_from(broker_id)
                    await self._release_complete()
                if self._held and self._context.loop.time() > began_s + PATIENCE_S:
                    line = "%s: not served until another replica has started and the logs are compared, partitions=%d"
                    self._rarely.log(None, logging.WARNING, line, min(self._held), len(self._held))
        finally:
            self._is_running = False

    async def _release_complete(self) -> None:
        complete = [
            partition.topic_partition
            for partition, sources, peers in self._held_logs()
            if sources.is_complete(peers, partition.log.log_end_offset)
        ]
        for key in complete:
            self.forget(key)
        await self._lead(complete)

    def _held_logs(self) -> Iterator[tuple[Partition, CompletionSources, Peers]]:
        image, now_s = self._member.image, self._context.loop.time()
        alive = image.brokers.keys() - {self._context.node_id}
        self._heard_s = {each: self._heard_s.get(each, now_s) for each in alive}
        silent = {each for each, heard_s in self._heard_s.items() if now_s > heard_s + PATIENCE_S}
        for key, sources in self._held.items():
            state, partition = image.partition(key), self._context.replicas.partitions.get(key)
            if state and partition and state.leader_epoch == sources.leader_epoch and self._is_held(partition):
                replicas = alive.intersection(state.replicas)
                eligible = {each for each in replicas if may_be_elected(state, each)}
                yield partition, sources, Peers(eligible, replicas - eligible, silent)

    def _is_held(self, partition: Partition) -> bool:
        key = partition.topic_partition
        if self._member.is_stopping or self._context.replicas.partitions.get(key) is not partition:
            return False
        return key in self._held and self._held[key].leader_epoch == partition.leader_epoch

    # --- the fetches ---

    async def _copy_from(self, broker_id: int) -> None:
        """Appends the records of one broker until it has no more, or does not respond.

        Logs that are being copied have requests of their own, so that the others need not wait for them.
        """
        try:
            endpoint = self._member.endpoint_of(broker_id)
            with closing(client_to(self._context, broker_id, endpoint, "kstore-comparing")) as client:
                while any([await self._fetch(client, broker_id, is_copying=each) for each in (False, True)]):
                    self._heard_s[broker_id] = self._context.loop.time()
                    await self._release_complete()
        except (BrokerUnreachableError, InvalidRequestError, TimeoutError) as error:
            line = "broker %d has not sent the ends of its logs: %s"
            self._rarely.log(broker_id, logging.INFO, line, broker_id, str(error) or "timeout")

    async def _fetch(self, client: BrokerClient, broker_id: int, *, is_copying: bool) -> bool:
        """Asks one broker for the records behind the unfinished logs. Returns true if that has made progress."""
        partitions = {
            partition.topic_partition: partition
            for partition, sources, peers in self._held_logs()
            if sources.is_copying == is_copying and broker_id in sources.next_sources(peers)
        }
        if not partitions:
            return False
        questions = {key: tail_of(each) for key, each in partitions.items()}
        topic_ids = {key: each.log.topic_id or ZERO_UUID for key, each in partitions.items()}
        request = fetch_request(questions, topic_ids, rack=TAIL_RACK, max_bytes=RESPONSE_BYTES)
        async with asyncio.timeout(TIMEOUT_MS / 1000):
            results = results_in(await client.ask(request, FETCH_VERSION, timeout_ms=TIMEOUT_MS), topic_ids)
        has_records = any(result.records for result in results.values())
        has_progressed = False
        for key, result in results.items():
            if self._is_held(partitions[key]):
                self._held[key].is_copying = bool(result.records)
                # A partition may lack its records only because those of others have filled the response.
                if result.records or not has_records:
                    has_progressed |= await self._take(partitions[key], result, broker_id)
        return has_progressed

    async def _take(self, partition: Partition, result: FetchResponse.PartitionData, broker_id: int) -> bool:
        """Applies the result for one partition. Returns true if that has made progress.

        A replica that reports or sends damage is finished too, because the faulty disk is then not this one.
        """
        key, end_offset = partition.topic_partition, partition.log.log_end_offset
        sources, line = self._held[key], "%s: log not completed from broker %d: %s"
        if result.error_code in UNANSWERED:
            if result.error_code in DENIALS:
                self._rarely.log("denied", logging.ERROR, line, key, broker_id, error_name(result.error_code))
            return False
        if result.error_code == NONE:
            sources.committed_end = max(sources.committed_end, result.high_watermark)
            try:
                if await self._complete(partition, result):
                    log.debug("%s: copied from broker %d, log_end=%d", key, broker_id, partition.log.log_end_offset)
                    if partition.log.log_end_offset < end_offset:
                        sources.finished.clear()
                    return True
            except KafkaError as error:
                self._rarely.log("failed", logging.WARNING, line, key, broker_id, error)
                if isinstance(error, KafkaStorageError):
                    return False
            if not self._is_held(partition) or lacks_committed_records(partition, result):
                return False
        sources.finished.add(broker_id)
        return True

    async def _complete(self, partition: Partition, result: FetchResponse.PartitionData) -> bool:
        """`complete_log` with the waits for the disk that it needs. Raises KafkaError."""
        while self._is_held(partition):
            try:
                return complete_log(partition, result, self._context.clock.now_ms())
            except DiskWaitError:
                await self._context.flusher.until_writable(partition)
        return False
