"""Executes the controller's plans: writes the partition states to ZooKeeper, then sends the requests to the brokers.

Also does what an event may need afterwards: unclean elections, comparisons of logs, and the end of reassignments.
"""

import asyncio
import logging
from asyncio.tasks import sleep
from collections.abc import Iterable, Mapping, Sequence
from functools import partial
from typing import TYPE_CHECKING

from kstore.cluster.controller.broker_requests import BrokerRequest, ControllerResponse
from kstore.cluster.controller.controller_decisions import ControllerDecisions, log_change
from kstore.cluster.controller.log_comparison import LogEndQuery
from kstore.cluster.controller.plan import Plan
from kstore.cluster.image import BrokerImage, PartitionImage
from kstore.cluster.zk.fencing import ControllerMovedError
from kstore.cluster.zk.pipeline import pipelined
from kstore.cluster.zk.znodes import TopicAssignment
from kstore.model import TopicPartition
from kstore.server.backends.zookeeper.controller.channel import Channel, ResponseHandler
from kstore.server.backends.zookeeper.controller.log_end_query import LogEndReplies, query_log_ends
from kstore.server.backends.zookeeper.controller.term import ControllerTerm
from kstore.server.backends.zookeeper.controller.topic_durability import TopicDurability
from kstore.server.backends.zookeeper.interfaces import ClusterBroker
from kstore.server.config.control_plane import control_plane_endpoint
from kstore.server.metadata.contact import LostContact
from kstore.server.replication.peers import client_to
from kstore.server.time_slices import TimeSlices, in_slices

if TYPE_CHECKING:
    from kstore.server.core_context import CoreContext

log = logging.getLogger(__name__)

# How long the controller waits for replicas to report their log ends (rule last-replica-standing). The pauses before it
# asks again double from MIN_PAUSE_S to MAX_PAUSE_S.
LOG_END_TIMEOUT_S = 3
MIN_PAUSE_S, MAX_PAUSE_S = 1, 30
# How long a stopping broker waits until its last requests as controller have been answered.
LAST_RESPONSES_S = 5

# Pending responses of brokers.
type Responses = list[asyncio.Future[ControllerResponse]]


class PlanExecutor:
    def __init__(
        self, context: CoreContext, broker: ClusterBroker, term: ControllerTerm, on_response: ResponseHandler
    ) -> None:
        self._context = context
        self._broker = broker
        self._term = term
        self._on_response = on_response
        self._durability = TopicDurability(lambda: context.config, broker.configs)
        self._channels: dict[int, Channel] = {}
        # Number of comparisons that were started. Only the latest one continues.
        self._comparison = 0

    # --- plans ---

    async def execute(self, plan: Plan) -> Responses:
        """Writes a plan to ZooKeeper and sends its requests. Then it ends the reassignments that the new states allow
        to end, unless a leader has proposed them (`ControllerApi.alter_partitions`).

        Raises NotControllerError, SessionLostError.
        """
        decisions, controller_epoch = self._term.decisions(), self._term.controller_epoch
        await self._write_assignments(plan, plan.starting)
        versions = await self._broker.cluster_znodes.write_states(plan.writes, controller_epoch) if plan.writes else {}
        conflicts = [key for key, version in versions.items() if version is None]
        if not self._term.is_current(decisions):
            raise ControllerMovedError("the controller's term ended during a write")
        before = {key: decisions.state(key) for key, version in versions.items() if version is not None}
        responses = self.send(await in_slices(decisions.apply_written(plan, versions)))
        # Log after the requests are queued, because thousands of lines take longer than the requests.
        await TimeSlices().map(lambda key: log_change(key, before[key], plan.writes[key], plan.reason), before)
        # Removed replicas get their StopReplica first: after this write no controller knows them any more.
        await self._write_assignments(plan, [key for key in plan.ending if versions[key] is not None])
        if conflicts:
            responses += await self._refresh(conflicts)
        if plan.reassigned:
            self.start_log_comparison()  # restart the comparison, which may have to wait for other replicas now
            await self._broker.admin_znodes.remove_reassignment(plan.ending, controller_epoch)
        if plan.sends_leader_and_isr and (completion := decisions.complete_reassignments(plan.writes)).writes:
            responses += await self.execute(completion)
        return responses

    async def execute_and_follow_up(self, plan: Plan) -> Responses:
        """Executes a plan after brokers or directories have failed or returned.

        Then elects unclean leaders, ends reassignments, and compares logs.
        """
        responses = await self._execute_and_follow_up(plan)
        self.start_log_comparison(responses)
        return responses

    async def _execute_and_follow_up(self, plan: Plan) -> Responses:
        responses = await self.execute(plan)
        responses += await self.elect_unclean_leaders()
        return responses + await self.execute(self._term.decisions().complete_reassignments())

    async def elect_unclean_leaders(self) -> Responses:
        """Elects leaders for leaderless partitions of topics that allow unclean elections."""
        decisions = self._term.decisions()
        topics = decisions.topics_without_leader()
        if not topics:
            return []
        allowed = await self._durability.topics_allowing_unclean(topics)
        return await self.execute(decisions.elect_unclean_leaders(allowed)) if allowed else []

    async def delete_topics(self, names: Sequence[str]) -> Responses:
        """Starts the deletion of topics whose request is in ZooKeeper. A broker gets one request for all of them,
        because each request makes it copy its metadata."""
        if not names:
            return []
        decisions = self._term.decisions()
        keys = [TopicPartition(name, index) for name in names for index in decisions.image.topics[name].partitions]
        responses = self.send(await in_slices(decisions.delete_topics(names)))
        await self._broker.admin_znodes.remove_reassignment(keys, self._term.controller_epoch)
        return responses

    async def _write_assignments(self, plan: Plan, keys: Iterable[TopicPartition]) -> None:
        by_topic: dict[str, dict[int, PartitionImage]] = {}
        for key in keys:
            by_topic.setdefault(key.topic, {})[key.partition] = plan.writes[key]

        async def write(name: str) -> None:
            change = partial(with_replicas, partitions=by_topic[name])
            await self._broker.cluster_znodes.change_assignment(name, change, self._term.controller_epoch)

        await pipelined(write, by_topic)

    async def _refresh(self, keys: Sequence[TopicPartition]) -> Responses:
        """Reads states that another writer changed first, and decides again."""
        decisions = self._term.decisions()
        topics = await self._broker.cluster_znodes.topics(list(dict.fromkeys(key.topic for key in keys)))
        states = {
            key: topics[key.topic].partitions[key.partition]
            for key in keys
            if key.topic in topics and key.partition in topics[key.topic].partitions
        }
        responses = self.send(decisions.refresh_states(states))
        plan = await in_slices(decisions.decide_again(frozenset(states)))
        return responses + (await self.execute(plan) if plan.writes else [])

    # --- comparison of logs (rule last-replica-standing) ---

    def start_log_comparison(self, responses: Sequence[asyncio.Future[ControllerResponse]] = ()) -> None:
        """Asks replicas for their log ends, if partitions await them. A broker that has just registered reports its
        replicas only after its `responses`."""
        decisions = self._term.decisions()
        if decisions.log_ends.awaiting:
            self._comparison += 1
            self._context.start_task(self._compare_logs(decisions, responses, number=self._comparison))

    async def _compare_logs(
        self, decisions: ControllerDecisions, responses: Sequence[asyncio.Future[ControllerResponse]], *, number: int
    ) -> None:
        if responses:
            await asyncio.wait(responses, timeout=LOG_END_TIMEOUT_S)
        pause_s: float = MIN_PAUSE_S
        while self._term.is_current(decisions) and number == self._comparison and decisions.log_ends.awaiting:
            try:
                replies = await self.query_log_ends(decisions.log_end_queries())
                await self._term.run(partial(self._elect_by_log_end, replies=replies), only_for=decisions)
            except Exception:
                # Retry after any error, so that a malformed response does not leave these partitions without a leader.
                log.exception("the comparison of logs failed and is repeated")
            else:
                if not decisions.has_silent_replicas():
                    return
            await sleep(pause_s)
            pause_s = min(2 * pause_s, MAX_PAUSE_S)

    async def query_log_ends(self, queries: Mapping[TopicPartition, LogEndQuery]) -> LogEndReplies:
        """Asks the replicas for their log ends. Raises NotControllerError."""
        brokers = dict(self._term.decisions().image.brokers)
        endpoints = {id: channel.endpoint for id, channel in self._channels.items()}
        ends = await query_log_ends(
            queries, endpoints, partial(client_to, self._context), timeout_ms=1000 * LOG_END_TIMEOUT_S
        )
        return LogEndReplies(queries, brokers, ends)

    async def _elect_by_log_end(self, decisions: ControllerDecisions, *, replies: LogEndReplies) -> None:
        min_isr = await self._durability.guaranteed_copies({key.topic for key in replies.queries})
        ends = replies.from_registered(decisions.image.brokers)
        await self._execute_and_follow_up(decisions.elect_by_log_end(replies.queries, ends, min_isr=min_isr))

    # --- brokers ---

    def send(self, requests: Iterable[BrokerRequest]) -> Responses:
        return [
            self._channels[request.broker_id].send(request)
            for request in requests
            if request.broker_id in self._channels
        ]

    def lost_contacts(self) -> list[LostContact]:
        return [lost for channel in self._channels.values() for lost in channel.contact.losses()]

    def sync_channels(self, brokers: Mapping[int, BrokerImage]) -> None:
        """Opens a channel to each live broker. One with a new registration or address gets a new channel."""
        config = self._context.config
        for broker_id, channel in list(self._channels.items()):
            broker = brokers.get(broker_id)
            if broker is None or (broker.epoch, control_plane_endpoint(config, broker)) != (
                channel.broker_epoch,
                channel.endpoint,
            ):
                channel.stop()
                del self._channels[broker_id]
        for broker in brokers.values():
            endpoint = control_plane_endpoint(config, broker)
            if endpoint is None:
                log.error("broker %d has no listener %s", broker.id, config.inter_broker_listener)
            elif broker.id not in self._channels:
                self._channels[broker.id] = Channel(self._context, broker, endpoint, self._on_response)

    async def wait_for_last_responses(self) -> None:
        """Waits for the last responses of the other brokers, for at most LAST_RESPONSES_S in all."""
        me = self._context.node_id
        pending = [response for id, channel in self._channels.items() if id != me for response in channel.pending]
        if pending:
            await asyncio.wait(pending)

    def close(self) -> None:
        for channel in self._channels.values():
            channel.stop()
        self._channels.clear()


def with_replicas(known: TopicAssignment, partitions: Mapping[int, PartitionImage]) -> TopicAssignment:
    """The assignment of a topic with the replicas of `partitions`."""
    adding = {index: replicas for index, replicas in known.adding.items() if index not in partitions}
    removing = {index: replicas for index, replicas in known.removing.items() if index not in partitions}
    for index, partition in partitions.items():
        if partition.adding_replicas:
            adding[index] = partition.adding_replicas
        if partition.removing_replicas:
            removing[index] = partition.removing_replicas
    replicas = {index: partition.replicas for index, partition in partitions.items()}
    return known._replace(partitions={**known.partitions, **replicas}, adding=adding, removing=removing)
