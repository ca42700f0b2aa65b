"""Asks the other replicas whether they have the tombstones and markers that the cleaner wants to remove.

See rule all-have-it. The question is a consumer's Fetch beyond the end of the log, after epoch 0. Each replica responds
that the logs diverge, with its high watermark and without records (rule divergence-check). So it reads no file, and a
kstore broker demands no Read. The field for the log start has the offset in question, which a kstore broker flushes.
"""

import asyncio
import logging
from collections import Counter
from collections.abc import Awaitable, Callable, Iterable
from itertools import batched
from typing import TYPE_CHECKING, NamedTuple

from kstore.common.isolation import isolated
from kstore.common.rate_limited_logger import RateLimitedLogger
from kstore.errors import BrokerUnreachableError, InvalidRequestError, TopicAuthorizationError
from kstore.errors.names import error_name
from kstore.log.cleaner.confirmations import Question
from kstore.model import TopicPartition
from kstore.protocol.messages.fetch import FetchRequest, FetchResponse
from kstore.replica.peer_questions import has_records_below

if TYPE_CHECKING:
    from kstore.server.core_context import CoreContext

log = logging.getLogger(__name__)

FETCH_VERSION = 17
QUESTIONS_MS = 250
# Limits the time for which a request holds up the event loops of both brokers.
PARTITIONS_PER_REQUEST = 500
WARNING_S = 300
# A hold has ended if the cleaner has not asked again for this long after its backoff.
HOLD_SLACK_MS = 300_000
DENIED = "error=TOPIC_AUTHORIZATION_FAILED: beside Kafka, brokers need Read on this topic, otherwise ClusterAction"

# Sends a request in a version to a broker. Raises BrokerUnreachableError, also after a time-out.
type Send = Callable[[int, FetchRequest, int], Awaitable[FetchResponse]]


class Poll(NamedTuple):
    """One question, the replicas that it is sent to, and their refusals so far: a reason, or None for a yes."""

    question: Question
    topic_id: bytes
    leader_epoch: int
    peers: frozenset[int]
    refusals: dict[int, str | None]
    high_watermarks: list[int]


class Hold(NamedTuple):
    broker_ids: list[int]
    monotonic_ms: int
    # The offset of the first question that was refused.
    offset: int


class TombstoneGuard:
    def __init__(self, context: CoreContext, send: Send, has_controller: Callable[[], bool]) -> None:
        self._context = context
        self._send = send
        self._has_controller = has_controller
        self._confirmations = context.replicas.logs.cleaner.confirmations
        self._confirmations.is_required = True
        self._holds: dict[TopicPartition, Hold] = {}
        self._asking: dict[asyncio.Task[None], None] = {}
        self._rarely = RateLimitedLogger(log, seconds=WARNING_S)

    async def ask_replicas(self) -> None:
        """Sends the new questions. It does not wait, because a silent broker must not delay the logs of others."""
        questions = self._confirmations.take_questions()
        if questions:
            self._forget_old_holds()
            if not self._has_controller():
                self._rarely.log(
                    None, logging.WARNING, "tombstones and markers are kept: no contact with the controller"
                )
        polls: dict[int, list[Poll]] = {}
        for question in questions:
            poll = self._poll_for(question)
            if poll is None:
                self._confirmations.answer(question, is_confirmed=False)
            elif not poll.peers:
                self._answer(poll)
            else:
                for peer in poll.peers:
                    polls.setdefault(peer, []).append(poll)
        for peer, of_peer in polls.items():
            task = self._context.start_task(self._ask(peer, of_peer))
            self._asking[task] = None
            task.add_done_callback(self._asking.pop)

    async def answer_all(self) -> None:
        await self.ask_replicas()
        await asyncio.gather(*self._asking)

    def held_partitions(self) -> Counter[int]:
        """Broker id -> the number of logs here that keep tombstones or markers for it."""
        self._forget_old_holds()
        return Counter(broker_id for hold in self._holds.values() for broker_id in hold.broker_ids)

    def _forget_old_holds(self) -> None:
        context = self._context
        oldest_ms = context.clock.monotonic_ms() - context.config.log_cleaner_backoff_ms - HOLD_SLACK_MS
        here = context.replicas.partitions
        self._holds = {key: hold for key, hold in self._holds.items() if hold.monotonic_ms > oldest_ms and key in here}

    def _poll_for(self, question: Question) -> Poll | None:
        """None if this broker cannot be sure of the partition's replicas."""
        context, key = self._context, question.log.topic_partition
        partition, state = context.replicas.partitions.get(key), context.topics.image.partition(key)
        if partition is None or state is None or question.log.topic_id is None or not self._has_controller():
            return None
        if partition.log is not question.log or state.leader_epoch < partition.leader_epoch:
            return None
        peers = frozenset(state.replicas) - {context.node_id}
        return Poll(question, question.log.topic_id, partition.leader_epoch, peers, {}, [])

    async def _ask(self, peer: int, polls: list[Poll]) -> None:
        results: dict[tuple[bytes, int], FetchResponse.PartitionData] = {}
        silence = "its response lacks the partition"
        with isolated("asking broker %d for its high watermarks", peer):
            try:
                for some in batched(polls, PARTITIONS_PER_REQUEST):
                    request = _request(some)
                    for topic in (await self._send(peer, request, FETCH_VERSION)).responses:
                        results.update(((topic.topic_id, each.partition_index), each) for each in topic.partitions)
            except (BrokerUnreachableError, InvalidRequestError) as error:
                silence = str(error)
        for poll in polls:
            result = results.get((poll.topic_id, poll.question.log.topic_partition.partition))
            poll.refusals[peer] = silence if result is None else _refusal(result, poll.question)
            poll.high_watermarks.append(-1 if result is None or result.error_code else result.high_watermark)
            if len(poll.refusals) == len(poll.peers):
                self._answer(poll)

    def _answer(self, poll: Poll) -> None:
        key, current = poll.question.log.topic_partition, self._poll_for(poll.question)
        holders = [peer for peer, reason in poll.refusals.items() if reason is not None]
        earlier = self._holds.pop(key, None)
        if holders and earlier is not None and min(poll.high_watermarks) >= earlier.offset:
            # A replica that always lags confirms a part. Smaller steps do not count, because each costs a cleaning.
            holders, poll.question.offset = [], min(poll.high_watermarks)
        self._confirmations.answer(
            poll.question, is_confirmed=not holders and current is not None and current.peers <= poll.peers
        )
        if holders:
            self._holds[key] = Hold(holders, self._context.clock.monotonic_ms(), (earlier or poll.question).offset)
        for peer in holders:
            # A single no is normal, for example during an election or a flush.
            if earlier is not None and peer in earlier.broker_ids:
                line = "%s: tombstones and markers are kept for a replica, broker=%d offset=%d: %s"
                reason = poll.refusals[peer]
                self._rarely.log(
                    (peer, reason == DENIED), logging.WARNING, line, key, peer, poll.question.offset, reason
                )


def _request(polls: Iterable[Poll]) -> FetchRequest:
    topics: dict[bytes, list[FetchRequest.FetchPartition]] = {}
    for poll in polls:
        index, offset = poll.question.log.topic_partition.partition, poll.question.offset
        topics.setdefault(poll.topic_id, []).append(has_records_below(index, poll.leader_epoch, offset))
    return FetchRequest(topics=[FetchRequest.FetchTopic(topic_id=id, partitions=parts) for id, parts in topics.items()])


def _refusal(result: FetchResponse.PartitionData, question: Question) -> str | None:
    if result.error_code == TopicAuthorizationError.code:
        return DENIED
    if result.error_code:
        return f"error={error_name(result.error_code)}"
    return None if result.high_watermark >= question.offset else f"it has the records below {result.high_watermark}"
