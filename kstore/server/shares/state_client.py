"""Requests to the share coordinator of a key, on this broker or on another one (PersisterStateManager.java).

A request is repeated while the coordinator moves or loads. Requests of one kind and group to another broker wait for
the one under way, and then go together, because Kafka handles the requests of a connection one by one.

A request to this broker is usually served at once. But one acknowledgement, or the end of one session, may write the
states of thousands of partitions. Such a burst is served in slices, so that other clients do not wait for all of it.
"""

import asyncio
from asyncio.tasks import sleep
from collections import deque
from collections.abc import Callable, Mapping
from functools import lru_cache
from itertools import batched
from typing import TYPE_CHECKING, NamedTuple

from kstore.common.isolation import isolated, log_failure
from kstore.coordinator.share_state.records import state_of, struct_of
from kstore.coordinator.share_state.shard import Operation, StateShard
from kstore.coordinator.share_state.state import UNSET, ShareKey, ShareState
from kstore.errors import (
    BrokerUnreachableError,
    CoordinatorLoadInProgressError,
    CoordinatorNotAvailableError,
    KafkaError,
    NotCoordinatorError,
    UnknownServerError,
    UnknownTopicOrPartitionError,
    error_of,
)
from kstore.errors.kafka_words import own_words
from kstore.model import NO_LEADER, TopicPartition
from kstore.protocol.api_keys import Api
from kstore.protocol.messages import schema
from kstore.protocol.schema import MessageStruct
from kstore.server.coordinators.coordinator import Completable, Coordinator, Reply
from kstore.server.shares.state_runner import StateRunner
from kstore.server.time_slices import TimeSlices

if TYPE_CHECKING:
    from kstore.server.core_context import CoreContext
    from kstore.server.other_brokers import OtherBrokers

# A coordinator fails over within this time, and a client still waits for its response (request.timeout.ms).
RETRY_FOR_MS = 20_000
FIRST_BACKOFF_S, LONGEST_BACKOFF_S = 0.01, 0.5
KEYS_AT_ONCE = 250
# After so many calls to this broker, the next ones wait for a task. Outside a burst that is only one call. Counting the
# calls of each turn instead would need a callback of the event loop in each turn.
CALLS_AT_ONCE = 250
# The coordinator may also learn of a new topic later than this broker.
TRANSIENT = (
    CoordinatorLoadInProgressError,
    CoordinatorNotAvailableError,
    NotCoordinatorError,
    UnknownTopicOrPartitionError,
)

type Result = ShareState | KafkaError

_text_of = lru_cache(maxsize=1024)(ShareKey.__str__)


class StateApi(NamedTuple):
    key: Api
    operation: Operation
    struct_prefix: str  # of a topic in its request and response


INITIALIZE = StateApi(Api.INITIALIZE_SHARE_GROUP_STATE, StateShard.initialize, "InitializeState")
READ = StateApi(Api.READ_SHARE_GROUP_STATE, StateShard.read, "ReadState")
WRITE = StateApi(Api.WRITE_SHARE_GROUP_STATE, StateShard.write, "WriteState")
DELETE = StateApi(Api.DELETE_SHARE_GROUP_STATE, StateShard.delete, "DeleteState")
SUMMARIZE = StateApi(Api.READ_SHARE_GROUP_STATE_SUMMARY, StateShard.summarize, "ReadStateSummary")
STATE_APIS: dict[int, StateApi] = {each.key: each for each in (INITIALIZE, READ, WRITE, DELETE, SUMMARIZE)}


class Route(NamedTuple):
    broker_id: int
    api: StateApi
    group_id: str


class Call:
    """One request with its repetitions. After the last one a transient error becomes COORDINATOR_NOT_AVAILABLE."""

    __slots__ = ("_backoff_s", "_client", "_deadline_ms", "_on_result", "api", "given", "key")

    def __init__(
        self,
        client: StateClient,
        api: StateApi,
        key: ShareKey,
        given: ShareState,
        on_result: Callable[[Result], None],
    ) -> None:
        self.api, self.key, self.given = api, key, given
        self._client, self._on_result = client, on_result
        self._deadline_ms = client.context.clock.monotonic_ms() + RETRY_FOR_MS
        self._backoff_s = FIRST_BACKOFF_S

    def complete(self, result: Result) -> None:
        context = self._client.context
        if type(result) is ShareState or not isinstance(result, TRANSIENT):
            self._on_result(result)
        elif context.topics.name_of(self.key.topic_id) is None:
            self._on_result(UnknownTopicOrPartitionError(f"the topic of {self.key} was deleted"))
        elif self._client.is_stopping or context.clock.monotonic_ms() >= self._deadline_ms:
            self._on_result(CoordinatorNotAvailableError(f"the share coordinator is not available: {result}"))
        else:
            context.loop.call_later(self._backoff_s, self._client.send, self)
            self._backoff_s = min(2 * self._backoff_s, LONGEST_BACKOFF_S)


class StateClient:
    def __init__(
        self, context: CoreContext, coordinator: Coordinator[StateRunner], others: OtherBrokers | None
    ) -> None:
        self.context = context
        self.coordinator = coordinator
        self.others = others
        self._queues: dict[Route, list[Call]] = {}
        self._turn = asyncio.Lock()
        # Calls to this broker: the waiting ones, and the number that were served since the last one had to wait.
        self._burst: deque[Call] = deque()
        self._served_at_once = 0

    @property
    def is_stopping(self) -> bool:
        return self.coordinator.is_stopping

    async def take_turn(self) -> None:
        """Lets one caller continue in each turn of the loop, because a session may load thousands of partitions."""
        async with self._turn:
            await sleep(0)

    def ask(self, api: StateApi, key: ShareKey, given: ShareState) -> asyncio.Future[ShareState]:
        """Raises KafkaError when it is awaited."""
        reply = Reply()
        self.send(Call(self, api, key, given, reply.complete))
        return reply

    async def ask_all(self, api: StateApi, given: Mapping[ShareKey, ShareState]) -> dict[ShareKey, ShareState]:
        """Raises the first KafkaError, when no request is under way any more."""
        found = {}
        for some in batched(given, KEYS_AT_ONCE):
            results = await asyncio.gather(*(self.ask(api, key, given[key]) for key in some), return_exceptions=True)
            for key, result in zip(some, results, strict=True):
                if isinstance(result, BaseException):
                    raise result
                found[key] = result
            await sleep(0)
        return found

    def serve_here(self, api: StateApi, key: ShareKey, given: ShareState, pending: Completable) -> None:
        self.coordinator.decide(
            _text_of(key), pending, lambda shard, now_ms: shard.serve(pending, api.operation, key, given, now_ms)
        )

    def send(self, call: Call) -> None:
        broker_id, coordinator = NO_LEADER, self.coordinator
        if self.others is not None and not self.is_stopping:
            index = coordinator.partition_for(_text_of(call.key))
            broker_id = self.others.leader_of(TopicPartition(coordinator.topic.name, index))
        if broker_id in (NO_LEADER, self.context.node_id):
            self._send_here(call)
            return
        route = Route(broker_id, call.api, call.key.group_id)
        if route not in self._queues:
            self._queues[route] = []
            self.context.start_task(self._send_queue(route))
        self._queues[route].append(call)

    def _send_here(self, call: Call) -> None:
        if self._served_at_once < CALLS_AT_ONCE or self.is_stopping:
            self._served_at_once += 1
            self.serve_here(call.api, call.key, call.given, call)
            return
        self._burst.append(call)
        if len(self._burst) == 1:
            self.context.start_task(self._serve_burst())

    async def _serve_burst(self) -> None:
        slices = TimeSlices()
        while self._burst:
            self._serve_next()
            if self._burst:
                await slices.give_way()
        self._served_at_once = 0

    def finish_burst(self) -> None:
        """Serves all waiting calls now, so that a stop of the broker drops no acknowledgement."""
        while self._burst:
            self._serve_next()

    def _serve_next(self) -> None:
        call = self._burst[0]  # It stays in the queue meanwhile, so that the calls it causes start no second task.
        try:
            self.serve_here(call.api, call.key, call.given, call)
        except Exception as error:
            log_failure(error, "the share state of %s", call.key)
            self.context.loop.call_soon(call.complete, UnknownServerError(f"internal error: {error}"))
        finally:
            self._burst.popleft()

    async def _send_queue(self, route: Route) -> None:
        try:
            while waiting := self._queues[route]:
                calls = {call.key: call for call in reversed(waiting[:KEYS_AT_ONCE])}  # each key once
                self._queues[route] = [call for call in waiting if calls.get(call.key) is not call]
                reason = f"broker {route.broker_id} has left out a partition"
                try:
                    results = await self._exchange(route, calls)
                except (BrokerUnreachableError, KafkaError) as error:
                    results, reason = {}, str(error)
                for key, call in calls.items():
                    with isolated("the share state of %s", key):
                        call.complete(results.get(key) or CoordinatorNotAvailableError(reason))
        finally:
            del self._queues[route]

    async def _exchange(self, route: Route, calls: Mapping[ShareKey, Call]) -> dict[ShareKey, Result]:
        assert self.others is not None
        kind: MessageStruct = schema(route.api.key)[0]
        topics: dict[bytes, list[MessageStruct]] = {}
        for key, call in calls.items():
            part = struct_of(kind, kind.PartitionData, call.given, partition=key.partition)
            topics.setdefault(key.topic_id, []).append(part)
        topic_kind = getattr(kind, f"{route.api.struct_prefix}Data")
        listed = [topic_kind(topic_id=topic_id, partitions=parts) for topic_id, parts in topics.items()]
        request = kind(group_id=route.group_id, topics=listed)
        response = await self.others.ask(route.broker_id, request, kind.max_version)
        return {
            ShareKey(route.group_id, topic.topic_id, part.partition): _result_of(part)
            for topic in response.results
            for part in topic.partitions
        }


def _result_of(part: MessageStruct) -> Result:
    if part.error_code:
        return error_of(
            part.error_code, own_words(part.error_message or "") or "the share coordinator has refused the request"
        )
    state = state_of(part)
    return state._replace(leader_epoch=UNSET) if state.leader_epoch == 0 else state  # 0 also stands for none
