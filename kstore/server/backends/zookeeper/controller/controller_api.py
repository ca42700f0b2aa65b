"""Requests of brokers and administrators to the controller. All raise NotControllerError on other brokers."""

import asyncio
import logging
from asyncio.tasks import sleep
from collections.abc import Collection, Mapping
from functools import partial
from itertools import batched, islice
from typing import TYPE_CHECKING

from kstore.cluster.controller.alter_partition import IsrProposal
from kstore.cluster.controller.controller_decisions import UNCLEAN, ControllerDecisions, Refusals
from kstore.cluster.controller.plan import Plan
from kstore.cluster.image import TOPIC_RESOURCE, BrokerImage, ClusterImage, PartitionImage, TopicImage
from kstore.cluster.reassignment import is_reassigning, target_replicas
from kstore.cluster.zk.pipeline import pipelined
from kstore.cluster.zk.znodes import TopicAssignment
from kstore.errors import (
    CorruptMetadataError,
    InvalidPartitionsError,
    InvalidTopicError,
    InvalidUpdateVersionError,
    KafkaError,
    NotControllerError,
    PartlyRefusedError,
    SessionLostError,
    TopicAlreadyExistsError,
    UnknownServerError,
)
from kstore.errors.frames import drop_frames
from kstore.errors.kafka_words import worded
from kstore.model import TopicPartition
from kstore.server.backends.zookeeper.controller.executor import PlanExecutor, Responses
from kstore.server.backends.zookeeper.controller.term import ControllerTerm
from kstore.server.backends.zookeeper.controller.topic_change_set import TopicChangeSet
from kstore.server.backends.zookeeper.controller.watches import ControllerWatches
from kstore.server.backends.zookeeper.interfaces import ClusterBroker
from kstore.server.metadata.catalog import Decision
from kstore.server.time_slices import TimeSlices, in_slices

if TYPE_CHECKING:
    from kstore.server.core_context import CoreContext

log = logging.getLogger(__name__)

# How long a request waits until the brokers have confirmed its changes.
BROKERS_TIMEOUT_S = 5
# Partitions of a reassignment that are decided in one step of the event loop.
DECISIONS_AT_ONCE = 200
COMPLETIONS_AT_ONCE = 2000
COMPLETION_PAUSE_S_PER_PARTITION, MAX_COMPLETION_PAUSE_S = 0.0004, 2

# Partition -> the error of its change, or None if it succeeded.
type Results = dict[TopicPartition, KafkaError | None]


class ControllerApi:
    def __init__(
        self,
        context: CoreContext,
        broker: ClusterBroker,
        term: ControllerTerm,
        executor: PlanExecutor,
        watches: ControllerWatches,
    ) -> None:
        self._context = context
        self._broker = broker
        self._term = term
        self._executor = executor
        self._watches = watches
        # Partitions in a reassignment whose ISR has changed.
        self._to_complete: dict[TopicPartition, None] = {}
        self._is_completing = False

    @property
    def is_active(self) -> bool:
        return self._term.is_active

    @property
    def brokers(self) -> Mapping[int, BrokerImage]:
        """The live brokers."""
        return self._term.decisions().image.brokers

    # --- topics ---

    async def change_topics(self, decide: Decision) -> None:
        """Executes the records that `decide` returns, and waits until the brokers know the changes.

        Raises KafkaError, and PartlyRefusedError if some topics were changed by another writer first.
        """
        refusals: dict[str, KafkaError] = {}
        async with self._term.event() as decisions:
            image = decisions.image
            changes = TopicChangeSet(image, decide(image))
            responses = await self._create_topics(decisions, changes, refusals)
            responses += await self._expand_topics(decisions, changes, refusals)
            responses += await self._delete_topics(changes)
        await wait_for_brokers(responses)
        if refusals:
            raise PartlyRefusedError(refusals)

    @property
    def image(self) -> ClusterImage | None:
        """None unless this broker is the controller."""
        return self._term.decisions().image if self.is_active else None

    def awaited_by_deletions(self) -> dict[str, list[int]]:
        """Empty unless this broker is the controller."""
        return self._term.decisions().awaited_by_deletions() if self.is_active else {}

    async def _create_topics(
        self, decisions: ControllerDecisions, changes: TopicChangeSet, refusals: dict[str, KafkaError]
    ) -> Responses:
        async def create(topic: TopicImage) -> None:
            configs = changes.configs.get((TOPIC_RESOURCE, topic.name), {})
            if not await self._broker.cluster_znodes.create_topic(topic, configs, self._term.controller_epoch):
                refusals[topic.name] = worded(
                    TopicAlreadyExistsError(f"topic {topic.name!r} already exists or is being deleted"),
                    f"Topic '{topic.name}' already exists.",
                )

        await pipelined(create, changes.created.values())
        created = {name: topic for name, topic in changes.created.items() if name not in refusals}
        if not created:
            return []
        await self._watches.watch_topics(decisions, created)
        return await self._executor.execute(await in_slices(decisions.on_topics_created(created)))

    async def _expand_topics(
        self, decisions: ControllerDecisions, changes: TopicChangeSet, refusals: dict[str, KafkaError]
    ) -> Responses:
        async def expand(name: str) -> None:
            if name in decisions.deleting:
                # Add no partitions to a topic that is being deleted, because the deletion would wait for replicas that
                # do not exist (KafkaApis.handleCreatePartitionsRequest).
                refusals[name] = InvalidTopicError(f"topic {name!r} is being deleted")
                return
            new = {
                index: partition.replicas
                for index, partition in changes.expanded[name].partitions.items()
                if partition.partition_epoch < 0
            }

            def with_new(known: TopicAssignment) -> TopicAssignment:
                if known.partitions.keys() & new.keys():
                    count = len(known.partitions)
                    error = InvalidPartitionsError(f"the topic already has {count} partitions")
                    raise worded(error, f"Topic already has {count} partition(s).")
                return known._replace(partitions={**known.partitions, **new})

            try:
                await self._broker.cluster_znodes.change_assignment(name, with_new, self._term.controller_epoch)
            except NotControllerError:
                raise
            except KafkaError as error:
                refusals[name] = drop_frames(error)

        await pipelined(expand, changes.expanded)
        expanded = {name: topic for name, topic in changes.expanded.items() if name not in refusals}
        return await self._executor.execute(await in_slices(decisions.on_topics_created(expanded))) if expanded else []

    async def _delete_topics(self, changes: TopicChangeSet) -> Responses:
        await pipelined(self._broker.cluster_znodes.request_deletion, changes.deleted)
        return await self._executor.delete_topics(changes.deleted)

    # --- ISR and shutdown ---

    async def alter_partitions(self, proposals: Mapping[TopicPartition, IsrProposal], *, broker_epoch: int) -> Results:
        """Decides on the ISRs that a leader proposes. Raises KafkaError if all are refused."""
        async with self._term.event() as decisions:
            results: Results = {}
            writes: dict[TopicPartition, PartitionImage] = {}
            for key, proposal in proposals.items():
                try:
                    plan = decisions.alter_partition(key, proposal, broker_epoch=broker_epoch)
                except KafkaError as error:
                    results[key] = drop_frames(error)
                else:
                    results[key] = None
                    writes.update(plan.writes)
            if writes:
                plan = Plan(writes, sends_leader_and_isr=False, reason="proposed by the leader")
                await self._executor.execute(plan)
            for key in writes:
                state = decisions.state(key)
                if state is None or state.isr != writes[key].isr:
                    results[key] = conflict(key)
            self._to_complete |= {key: None for key, state in writes.items() if is_reassigning(state)}
            if self._to_complete and not self._is_completing:
                # Complete the reassignments in a later event, because that raises the leader epoch, and the leader
                # first needs this AlterPartition response.
                self._is_completing = True
                self._context.start_task(self._complete_reassignments())
            return results

    async def _complete_reassignments(self) -> None:
        """Each event writes the whole assignment of its topics. So after a large topic, a pause collects more work."""
        pause_s = 0.0

        async def complete(decisions: ControllerDecisions) -> None:
            nonlocal pause_s
            keys = list(islice(self._to_complete, COMPLETIONS_AT_ONCE))
            for key in keys:
                del self._to_complete[key]
            plan = decisions.complete_reassignments(keys)
            size = max((len(decisions.image.topics[key.topic].partitions) for key in plan.writes), default=0)
            pause_s = min(size * COMPLETION_PAUSE_S_PER_PARTITION, MAX_COMPLETION_PAUSE_S)
            await self._executor.execute(plan)

        try:
            while self._to_complete and self.is_active and not self._term.is_stopping:
                await self._term.run(complete)
                await sleep(pause_s if len(self._to_complete) < COMPLETIONS_AT_ONCE else 0)
        finally:
            # A new term checks all reassignments.
            self._to_complete, self._is_completing = {}, False

    def state(self, key: TopicPartition) -> PartitionImage | None:
        return self._term.decisions().state(key) if self.is_active else None

    def name_of(self, topic_id: bytes) -> str | None:
        return self._term.decisions().image.topic_names.get(topic_id)

    async def controlled_shutdown(self, broker_id: int, broker_epoch: int) -> list[TopicPartition]:
        """Moves the leadership of a broker that stops. Returns the partitions that it still leads.

        Raises KafkaError.
        """
        async with self._term.event() as decisions:
            log.info("broker %d: controlled shutdown requested", broker_id)
            await self._executor.execute(await in_slices(decisions.controlled_shutdown(broker_id, broker_epoch)))
            return decisions.led_by(broker_id)

    async def claim_producer_ids(self, broker_id: int, *, now_ms: int) -> int:
        """Reserves a block of producer ids, and returns the first."""
        self._term.decisions()
        try:
            return await self._broker.cluster_znodes.claim_producer_ids(broker_id, now_ms=now_ms)
        except SessionLostError as error:
            raise NotControllerError(str(error)) from None
        except CorruptMetadataError as error:
            raise UnknownServerError(str(error)) from None

    # --- elections and reassignments ---

    async def elect_leaders(self, kind: int, keys: Collection[TopicPartition] | None) -> Results:
        """Handles ElectLeaders.

        An unclean election first asks the replicas for their log ends, so that the longest log leads.
        """
        replies = None
        if kind == UNCLEAN and (queries := self._term.decisions().unclean_candidates(keys)):
            replies = await self._executor.query_log_ends(queries)
        async with self._term.event() as decisions:
            if replies is not None:
                decisions.record_log_ends(replies.queries, replies.from_registered(decisions.image.brokers))
            plan, refusals = decisions.elect_leaders(kind, keys)
            responses = await self._executor.execute(plan)
            results = results_of(decisions, plan, refusals)
        await wait_for_brokers(responses)
        return results

    async def reassign(
        self, targets: Mapping[TopicPartition, tuple[int, ...] | None], *, keeps_counts: bool = False
    ) -> Results:
        """Starts or cancels reassignments. They replace entries of /admin/reassign_partitions."""
        async with self._term.event() as decisions:
            plan, refusals = await decide_reassignments(decisions, targets, keeps_counts=keeps_counts)
            accepted = [key for key in targets if key not in refusals]
            await self._broker.admin_znodes.remove_reassignment(accepted, self._term.controller_epoch)
            await self._executor.execute(plan)
            results = results_of(decisions, plan, refusals)
            return {key: results.get(key) for key in targets}

    async def reassignments(self) -> dict[TopicPartition, PartitionImage]:
        return self._term.decisions().reassignments()


async def decide_reassignments(
    decisions: ControllerDecisions,
    targets: Mapping[TopicPartition, tuple[int, ...] | None],
    *,
    keeps_counts: bool = False,
) -> tuple[Plan, Refusals]:
    """`alter_reassignments` in slices. That gives the same plan, because a decision concerns one partition only."""
    chunks = (dict(chunk) for chunk in batched(targets.items(), DECISIONS_AT_ONCE))
    parts = await TimeSlices().map(partial(decisions.alter_reassignments, keeps_counts=keeps_counts), chunks)
    writes = {key: state for plan, _ in parts for key, state in plan.writes.items()}
    stop = tuple(each for plan, _ in parts for each in plan.stop)
    reason = next((plan.reason for plan, _ in parts), "")
    refusals = {key: error for _, refused in parts for key, error in refused.items()}
    return Plan(writes, stop=stop, reassigned=frozenset(writes), reason=reason), refusals


def results_of(decisions: ControllerDecisions, plan: Plan, refusals: Refusals) -> Results:
    results: Results = dict(refusals)
    for key, planned in plan.writes.items():
        state = decisions.state(key)
        is_done = state is not None and (
            (state.leader, state.replicas) == (planned.leader, planned.replicas)
            # The plan has let a reassignment end.
            or (is_reassigning(planned) and not is_reassigning(state) and state.replicas == target_replicas(planned))
        )
        results[key] = None if is_done else conflict(key)
    return results


def conflict(key: TopicPartition) -> KafkaError:
    return InvalidUpdateVersionError(f"another writer changed the state of {key} first")


async def wait_for_brokers(responses: Responses) -> None:
    if responses:
        await asyncio.wait(responses, timeout=BROKERS_TIMEOUT_S)
