"""The group coordinator creates, resets and deletes the states of its share groups (GroupCoordinatorService.java).

- The group's record names a partition before the share coordinator gets a request for it, and until its state is
  deleted. So no state is forgotten after a crash.
- A group has one such operation at a time. No member joins during a reset or a deletion.
- A join never replaces a state that exists. A state that has vanished, as after a power cut, is created again at
  offset 0. In Kafka the partition would stay unreadable.
"""

import asyncio
import logging
from collections.abc import AsyncIterator, Awaitable, Callable, Collection, Coroutine, Iterable, Mapping
from contextlib import asynccontextmanager
from functools import partial
from typing import TYPE_CHECKING

from kstore.cluster.image import DEAD_LETTERS_LEVEL, GROUP_RESOURCE, SHARE_VERSION
from kstore.common.rate_limited_logger import RateLimitedLogger
from kstore.coordinator.group.decision_context import DecisionContext
from kstore.coordinator.group.requests import LEAVE_EPOCH, HeartbeatRequest
from kstore.coordinator.group.shard import GroupShard
from kstore.coordinator.group.share import heartbeat
from kstore.coordinator.group.share.group import ShareGroup, put_states
from kstore.coordinator.group.share.records import States
from kstore.coordinator.group.topics import PartitionId
from kstore.coordinator.share_state.state import NO_STATE, UNSET, ShareKey, ShareState
from kstore.coordinator.writes import Ticket, coordinator_error
from kstore.errors import CoordinatorLoadInProgressError, KafkaError, NonEmptyGroupError
from kstore.server.coordinators.coordinator import Completable, Reply
from kstore.server.groups.group_configs import DEAD_LETTER_TOPIC
from kstore.server.groups.group_coordinator import GroupCoordinator
from kstore.server.shares.state_client import DELETE, INITIALIZE, SUMMARIZE, StateApi, StateClient

if TYPE_CHECKING:
    from kstore.server.core_context import CoreContext

log = logging.getLogger(__name__)
rarely = RateLimitedLogger(log)

# A member with new topics waits so long for their states. In Kafka it gets them only with its next heartbeat.
JOIN_WAIT_S = 3


class GroupAccess:
    """One group during one operation. All methods raise KafkaError when the coordinator has moved since."""

    def __init__(self, groups: GroupCoordinator, client: StateClient, group_id: str) -> None:
        self._runner = groups.runner_for(group_id)
        self._client = client
        self.shard: GroupShard = self._runner.shard
        self.group_id = group_id

    @property
    def group(self) -> ShareGroup:
        return self.shard.share_group(self.group_id, may_be_new=True)

    @property
    def states(self) -> States:
        return self.group.states.of_existing(self.shard.state.metadata.topics())

    def partitions_of(self, names: Iterable[str]) -> frozenset[PartitionId]:
        topics = self.shard.state.metadata.topics().existing(names)
        return frozenset((topic.id, index) for topic in topics for index in range(topic.partition_count))

    def decide(self, pending: Completable, change: Callable[[DecisionContext, Ticket], None]) -> None:
        self._runner.decide(lambda shard, now_ms: shard.change_share_group(pending, change, now_ms))

    async def put(self, states: States) -> None:
        group, reply = self.group, Reply()
        self.decide(reply, lambda context, ticket: put_states(group, states, context, ticket))
        await reply

    async def ask(self, api: StateApi, given: Mapping[PartitionId, ShareState]) -> dict[PartitionId, ShareState]:
        coordinator = self._client.coordinator
        if given and coordinator.topic.name not in self._client.context.topics.image.topics:
            await coordinator.create_topic()
        group_id = self.group.group_id
        found = await self._client.ask_all(api, {ShareKey(group_id, *key): given[key] for key in sorted(given)})
        return {(key.topic_id, key.partition): state for key, state in found.items()}

    async def summarize(self, partitions: Iterable[PartitionId]) -> dict[PartitionId, ShareState]:
        return await self.ask(SUMMARIZE, dict.fromkeys(partitions, NO_STATE))

    async def initialize(self, partitions: Collection[PartitionId], new: Mapping[PartitionId, ShareState]) -> None:
        """Creates the `new` states, and lists `partitions` as initialized."""
        states = self.states
        await self.put(states._replace(initializing=states.initializing.union(partitions) - states.initialized))
        await self.ask(INITIALIZE, new)
        await self.put(States(states.initializing.difference(partitions), states.initialized.union(partitions)))

    async def finish_deletions(self) -> None:
        states = self.states
        if states.deleting:
            partitions = self.partitions_of(states.names[topic_id] for topic_id in states.deleting)
            await self.ask(DELETE, dict.fromkeys(partitions, NO_STATE))
            await self.put(states.without(states.deleting))


class GroupStates:
    def __init__(self, context: CoreContext, groups: GroupCoordinator, client: StateClient) -> None:
        self._context = context
        self._groups = groups
        self._client = client
        self._checks: dict[str, asyncio.Task[None]] = {}
        self._changes: dict[str, Reply] = {}  # resets and deletions

    def access(self, group_id: str) -> GroupAccess:
        return GroupAccess(self._groups, self._client, group_id)

    # --- members ---

    def heartbeat(self, request: HeartbeatRequest, pending: Completable) -> Coroutine[object, None, None] | None:
        """Lets the group decide, or returns a coroutine that does so when the group is ready. Raises KafkaError."""
        heartbeat.check_request(request)
        access = self.access(request.group_id)
        if request.member_epoch != LEAVE_EPOCH:
            preparation = self._prepare_feature(request.group_id, lambda: self._group_to_join(access, request))
            if preparation is not None or self._must_wait(access, request):
                return self._heartbeat_later(preparation, access, request, pending)
        access.decide(pending, partial(heartbeat.heartbeat, request))
        return None

    async def _heartbeat_later(
        self,
        preparation: Awaitable[object] | None,
        access: GroupAccess,
        request: HeartbeatRequest,
        pending: Completable,
    ) -> None:
        try:
            await _prepared(preparation)
            if self._must_wait(access, request):
                await asyncio.wait([self._checks[request.group_id]], timeout=JOIN_WAIT_S)
                self._group_to_join(access, request)
        except KafkaError as error:
            pending.complete(error)
        else:
            access.decide(pending, partial(heartbeat.heartbeat, request))

    def _must_wait(self, access: GroupAccess, request: HeartbeatRequest) -> bool:
        """Begins a check of the states if one is due. A member with new topics waits for it. Raises KafkaError."""
        self._check_if_due(access, self._group_to_join(access, request), request.topics or ())
        return bool(request.topics) and request.group_id in self._checks

    def _group_to_join(self, access: GroupAccess, request: HeartbeatRequest) -> ShareGroup:
        if access.group.group_id in self._changes:
            raise CoordinatorLoadInProgressError(f"the offsets of {request.group_id!r} are being changed")
        return heartbeat.find_group(request, access.shard.state)

    def _prepare_feature(self, group_id: str, check: Callable[[], object]) -> Awaitable[object] | None:
        configs = self._context.topics.image.configs.get((GROUP_RESOURCE, group_id), {})
        level = DEAD_LETTERS_LEVEL if configs.get(DEAD_LETTER_TOPIC) else 1
        return self._context.backend.prepare_feature(SHARE_VERSION, level, check)

    def _check_if_due(self, access: GroupAccess, group: ShareGroup, more_topics: Iterable[str]) -> None:
        names = group.subscribed_topics.union(more_topics)
        is_known = group.checked_topics is access.shard.state.metadata.topics() and names <= group.checked_names
        is_due = not is_known or self._context.clock.monotonic_ms() >= group.next_check_ms
        if is_due and group.group_id not in self._checks:
            self._checks[group.group_id] = self._context.start_task(self._check(access, names))

    async def _check(self, access: GroupAccess, names: frozenset[str]) -> None:
        """After a failure the next heartbeat tries again."""
        topics, config = access.shard.state.metadata.topics(), self._context.config
        try:
            await _create_missing_states(access, access.partitions_of(names))
            group = access.group
            group.checked_topics, group.checked_names = topics, names
            group.next_check_ms = self._context.clock.monotonic_ms() + config.group_share_initialize_retry_interval_ms
        except KafkaError as error:
            message = "share group %r: the states of its partitions are not ready: %s"
            rarely.log(access.group_id, logging.WARNING, message, access.group_id, error)
        finally:
            del self._checks[access.group_id]

    # --- operators ---

    @asynccontextmanager
    async def _while_empty(self, group_id: str, *, may_be_new: bool) -> AsyncIterator[GroupAccess]:
        access = self.access(group_id)
        while True:
            if access.shard.share_group(group_id, may_be_new=may_be_new).member_count:
                raise NonEmptyGroupError(f"share group {group_id!r} has members")
            if (earlier := self._changes.get(group_id) or self._checks.get(group_id)) is None:
                break
            await asyncio.wait([earlier])
        self._changes[group_id] = Reply()
        try:
            yield access
        finally:
            self._changes.pop(group_id).complete(None)

    async def alter_offsets(self, group_id: str, start_offsets: Mapping[PartitionId, int]) -> None:
        """Raises KafkaError."""
        async with self._while_empty(group_id, may_be_new=True) as access:
            if not start_offsets:
                return
            await _prepared(self._prepare_feature(group_id, lambda: access.group))
            await access.finish_deletions()
            new = {
                key: ShareState(max(access.group.epoch, old.state_epoch), start_offset=start_offsets[key])
                for key, old in (await access.summarize(start_offsets)).items()
            }
            await access.initialize(new.keys(), new)

    async def delete_offsets(self, group_id: str, names: Collection[str] | None) -> dict[str, bytes]:
        """Deletes the states of these topics, or of all. Returns the topics that had any. Raises KafkaError."""
        async with self._while_empty(group_id, may_be_new=False) as access:
            states = access.states
            ids = {name: topic_id for topic_id, name in states.names.items() if names is None or name in names}
            deleting = states.deleting.union(ids.values())
            await access.put(states.without(deleting)._replace(deleting=deleting))
            await access.finish_deletions()
            return ids


async def _prepared(preparation: Awaitable[object] | None) -> None:
    if preparation is not None:
        try:
            await preparation
        except KafkaError as error:
            raise coordinator_error(error) from None


async def _create_missing_states(access: GroupAccess, wanted: frozenset[PartitionId]) -> None:
    await access.finish_deletions()
    missing = [key for key, state in (await access.summarize(wanted)).items() if state.is_missing]
    initialized, epoch = access.states.initialized, max(access.group.epoch, 1)
    if lost := initialized.intersection(missing):
        message = "share group %r: the states of %d partitions are lost, their records are delivered again"
        log.error(message, access.group_id, len(lost))
    # A new partition of a known topic starts at its first record, whatever share.auto.offset.reset says.
    known = {topic_id for topic_id, _ in initialized}
    new = {
        (topic_id, index): ShareState(epoch, start_offset=0 if topic_id in known else UNSET)
        for topic_id, index in missing
    }
    if new or not wanted <= initialized:
        await access.initialize(wanted, new)
