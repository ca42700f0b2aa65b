"""Watches of the controller in ZooKeeper: brokers, topics, deletions, requests of scripts, and reports of brokers.

Each method reads one part of ZooKeeper, sets its watch again, and handles the changes. A watch fires once; those of an
earlier term do nothing. Kafka: the events of KafkaController.scala (BrokerChange, TopicChange, PartitionModifications,
TopicDeletion, LogDirEventNotification, IsrChangeNotification, ZkPartitionReassignment, ReplicaLeaderElection).
"""

import logging
from collections.abc import Awaitable, Callable, Container, Iterable, Sequence
from typing import TYPE_CHECKING

from kstore.cluster.controller.controller_decisions import PREFERRED, ControllerDecisions
from kstore.cluster.image import TopicImage
from kstore.cluster.reassignment import target_replicas
from kstore.cluster.zk.znodes import ControllerEpoch, TopicAssignment
from kstore.model import ZERO_UUID, random_uuid
from kstore.server.backends.zookeeper.controller.executor import PlanExecutor
from kstore.server.backends.zookeeper.controller.term import ControllerTerm
from kstore.server.backends.zookeeper.interfaces import ClusterBroker
from kstore.server.time_slices import in_slices

if TYPE_CHECKING:
    from kstore.server.core_context import CoreContext

log = logging.getLogger(__name__)

Event = Callable[[ControllerDecisions], Awaitable[object]]


class ControllerWatches:
    def __init__(
        self, context: CoreContext, broker: ClusterBroker, term: ControllerTerm, executor: PlanExecutor
    ) -> None:
        self._context = context
        self._broker = broker
        self._term = term
        self._executor = executor
        # Watches of other decisions than these belong to an earlier term.
        self._decisions: ControllerDecisions | None = None
        # Events that are scheduled, and topics whose znode has changed.
        self._pending: set[Event] = set()
        self._changed_topics: set[str] = set()

    # --- the start of a term ---

    async def start_term(self, decisions: ControllerDecisions, controller_epoch: ControllerEpoch) -> None:
        """Reads the state of the cluster, elects leaders, and continues what an earlier controller has started."""
        cluster_znodes, znodes = self._broker.cluster_znodes, self._broker.admin_znodes
        self._decisions = decisions
        self._pending.clear()
        self._changed_topics.clear()
        # Delete old log directory and ISR notifications, because the whole state is read below.
        reports = await znodes.log_dir_events(watcher=self._watcher(decisions, self.on_log_dir_events))
        await znodes.delete_notifications(reports, controller_epoch)
        changes = await znodes.isr_changes(watcher=self._watcher(decisions, self.on_isr_changes))
        await znodes.delete_notifications(changes, controller_epoch)
        brokers = await cluster_znodes.brokers(watcher=self._watcher(decisions, self.on_brokers))
        names = await cluster_znodes.topic_names(watcher=self._watcher(decisions, self.on_topics))
        topics = await self._with_ids(await self._read_topics(decisions, names), controller_epoch)
        to_delete = await self._read_deletions(decisions, set(names), controller_epoch)
        self._term.start(decisions, controller_epoch)
        self._executor.sync_channels(brokers)
        plan = await in_slices(decisions.on_elected(brokers, topics, to_delete))
        await self._executor.execute_and_follow_up(plan)
        await self.on_reassignment(decisions)
        await self.on_preferred_election(decisions)

    async def _read_deletions(
        self, decisions: ControllerDecisions, names: Container[str], controller_epoch: ControllerEpoch
    ) -> list[str]:
        """Topics to delete. `names` are the existing topics."""
        cluster_znodes = self._broker.cluster_znodes
        to_delete = await cluster_znodes.topics_to_delete(watcher=self._watcher(decisions, self.on_deletions))
        if not self._context.config.delete_topic_enable:
            for name in to_delete:
                await self._refuse_deletion(name, controller_epoch)
            return []
        for name in [name for name in to_delete if name not in names]:
            # Finish the deletion, so that a later topic with this name is not deleted (KafkaController.scala).
            await cluster_znodes.delete_topics([name], controller_epoch)
        return [name for name in to_delete if name in names]

    async def _refuse_deletion(self, name: str, controller_epoch: ControllerEpoch) -> None:
        log.warning("topic %s: not deleted, because delete.topic.enable is false", name)
        await self._broker.cluster_znodes.refuse_deletion(name, controller_epoch)

    async def check_all(self) -> None:
        """Reads all watched znodes again after a lost connection, because watches may have been lost with it."""
        decisions = self._term.decisions()
        for event in (
            self.on_brokers,
            self.on_topics,
            self._on_changed_topics,
            self.on_deletions,
            self.on_log_dir_events,
            self.on_isr_changes,
            self.on_reassignment,
            self.on_preferred_election,
        ):
            await event(decisions)

    # --- events ---

    async def on_brokers(self, decisions: ControllerDecisions) -> None:
        brokers = await self._broker.cluster_znodes.brokers(watcher=self._watcher(decisions, self.on_brokers))
        self._executor.sync_channels(brokers)
        plan = await in_slices(decisions.on_brokers_changed(brokers))
        await self._executor.execute_and_follow_up(plan)

    async def on_topics(self, decisions: ControllerDecisions) -> None:
        """Handles topics that were created or removed in ZooKeeper without this controller, for example by a script."""
        names = await self._broker.cluster_znodes.topic_names(watcher=self._watcher(decisions, self.on_topics))
        known = decisions.image.topics
        new = await self._read_topics(decisions, [name for name in names if name not in known])
        if new:
            log.info("new topics in ZooKeeper: %s", sorted(new))
            topics = await self._with_ids(new, self._term.controller_epoch)
            await self._executor.execute(await in_slices(decisions.on_topics_created(topics)))
        removed = set(known) - set(names)
        if removed:
            log.warning("topics removed from ZooKeeper: %s", sorted(removed))
            decisions.on_topics_removed(removed)

    async def _on_changed_topics(self, decisions: ControllerDecisions) -> None:
        """Reads the topics whose assignment was written, and adds their new partitions."""
        changed, self._changed_topics = self._changed_topics, set()
        known = [name for name in changed if name in decisions.image.topics]
        await self._add_partitions(decisions, known)
        if len(known) < len(changed):
            await self.on_topics(decisions)  # look for new topics, because a damaged znode may have been repaired

    async def _add_partitions(self, decisions: ControllerDecisions, names: Sequence[str]) -> None:
        cluster_znodes, expanded = self._broker.cluster_znodes, {}
        # Most changes are this controller's own, and need no read of the topic's partition states.
        assignments = await cluster_znodes.assignments(names, watcher=self._topic_watcher(decisions))
        topics = decisions.image.topics
        grown = [name for name, each in assignments.items() if each.partitions.keys() - topics[name].partitions.keys()]
        for name, topic in (await cluster_znodes.topics(grown)).items():
            known = decisions.image.topics[name]
            if topic.id == known.id and topic.partitions.keys() - known.partitions.keys():
                expanded[name] = topic
        for name in [name for name in expanded if name in decisions.deleting]:
            log.warning("topic %s: new partitions are ignored, because it is being deleted", name)
            del expanded[name]
        if expanded:
            log.info("topics with new partitions: %s", sorted(expanded))
            await self._executor.execute(await in_slices(decisions.on_topics_created(expanded)))

    async def on_deletions(self, decisions: ControllerDecisions) -> None:
        cluster_znodes, controller_epoch = self._broker.cluster_znodes, self._term.controller_epoch
        accepted = []
        for name in await cluster_znodes.topics_to_delete(watcher=self._watcher(decisions, self.on_deletions)):
            if name not in decisions.image.topics:
                await self.on_topics(decisions)  # look for new topics, because it may have just been created
            if name not in decisions.image.topics and await self._broker.configs.topic_exists(name):
                log.warning("topic %s: not deleted, because its znode is damaged", name)
            elif name not in decisions.image.topics:
                log.warning("topic %r: not deleted, because it does not exist", name)
                await cluster_znodes.refuse_deletion(name, controller_epoch)
            elif not self._context.config.delete_topic_enable:
                await self._refuse_deletion(name, controller_epoch)
            elif name not in decisions.deleting:
                accepted.append(name)
        await self._executor.delete_topics([name for name in accepted if name in decisions.image.topics])

    async def on_log_dir_events(self, decisions: ControllerDecisions) -> None:
        """Sends LeaderAndIsr to brokers that report a failed log directory.

        Their responses name the offline replicas.
        """
        znodes = self._broker.admin_znodes
        events = await znodes.log_dir_events(watcher=self._watcher(decisions, self.on_log_dir_events))
        brokers = {broker_id for broker_id in events.values() if broker_id is not None}
        if brokers:
            log.warning("brokers with a failed log directory: %s", sorted(brokers))
            self._executor.send(decisions.on_log_dirs_failed(brokers))
        await znodes.delete_notifications(events, self._term.controller_epoch)

    async def on_isr_changes(self, decisions: ControllerDecisions) -> None:
        """Takes over ISRs that brokers wrote to ZooKeeper themselves, as Kafka did before AlterPartition."""
        znodes = self._broker.admin_znodes
        changes = await znodes.isr_changes(watcher=self._watcher(decisions, self.on_isr_changes))
        keys = list(dict.fromkeys(key for changed in changes.values() for key in changed or ()))
        if keys:
            topics = await self._broker.cluster_znodes.topics(list(dict.fromkeys(key.topic for key in keys)))
            states = {
                key: topics[key.topic].partitions[key.partition]
                for key in keys
                if key.topic in topics and key.partition in topics[key.topic].partitions
            }
            self._executor.send(decisions.refresh_states(states))
            await self._executor.execute(decisions.complete_reassignments(states))
        await znodes.delete_notifications(changes, self._term.controller_epoch)

    async def on_reassignment(self, decisions: ControllerDecisions) -> None:
        """Starts the reassignments that a script wrote to /admin/reassign_partitions, and removes refused entries from
        it."""
        znodes = self._broker.admin_znodes
        targets = await znodes.reassignment(watcher=self._watcher(decisions, self.on_reassignment))
        running = decisions.reassignments()
        new = {
            key: target
            for key, target in targets.items()
            if key not in running or target_replicas(running[key]) != target
        }
        if not new:
            return
        plan, refusals = decisions.alter_reassignments(dict(new))
        for key, error in refusals.items():
            log.warning("%s: reassignment refused: %s", key, error)
        await self._executor.execute(plan)
        # Partitions that have their target replicas already are not in the plan.
        done = [key for key in new if key not in plan.writes]
        await znodes.remove_reassignment([*refusals, *done], self._term.controller_epoch)

    async def on_preferred_election(self, decisions: ControllerDecisions) -> None:
        """Elects the preferred leaders of the partitions that a script wrote to /admin/preferred_replica_election."""
        znodes = self._broker.admin_znodes
        keys = await znodes.preferred_election(watcher=self._watcher(decisions, self.on_preferred_election))
        if keys is None:
            return
        plan, refusals = decisions.elect_leaders(PREFERRED, keys)
        for key, error in refusals.items():
            log.info("%s: no preferred election: %s", key, error)
        await self._executor.execute(plan)
        await znodes.delete_preferred_election(self._term.controller_epoch)

    def on_configs_changed(self) -> None:
        """Retries elections, because unclean.leader.election.enable may be true now, or min.insync.replicas lower."""

        async def elect(_decisions: ControllerDecisions) -> None:
            await self._executor.elect_unclean_leaders()
            self._executor.start_log_comparison()

        if self._term.is_active:
            self._context.start_task(self._term.run(elect))

    # --- helpers ---

    def _watcher(self, decisions: ControllerDecisions, event: Event) -> Callable[[], None]:
        """The callback of a watch: runs `event` once, however many watches on the same data fire."""

        async def run(current: ControllerDecisions) -> None:
            self._pending.discard(event)
            await event(current)

        def on_change() -> None:
            if decisions is self._decisions and event not in self._pending and not self._broker.is_stopping:
                self._pending.add(event)
                self._context.start_task(self._term.run(run, only_for=decisions))

        return on_change

    async def watch_topics(self, decisions: ControllerDecisions, names: Iterable[str]) -> None:
        """Watches topics that this controller has just created."""
        await self._broker.cluster_znodes.watch_topics(list(names), self._topic_watcher(decisions))

    async def _read_topics(self, decisions: ControllerDecisions, names: Iterable[str]) -> dict[str, TopicImage]:
        """Reads topics and watches their znodes."""
        return await self._broker.cluster_znodes.topics(list(names), watcher=self._topic_watcher(decisions))

    def _topic_watcher(self, decisions: ControllerDecisions) -> Callable[[str], None]:
        on_change = self._watcher(decisions, self._on_changed_topics)

        def on_topic_changed(name: str) -> None:
            # A lost connection fires all watches at once. One event reads all changed topics.
            if decisions is self._decisions:
                self._changed_topics.add(name)
                on_change()

        return on_topic_changed

    async def _with_ids(
        self, topics: dict[str, TopicImage], controller_epoch: ControllerEpoch
    ) -> dict[str, TopicImage]:
        """Gives an id to topics that an old Kafka has created without one (KafkaController.processTopicIds)."""
        for name in [name for name, topic in topics.items() if topic.id == ZERO_UUID]:

            def with_id(known: TopicAssignment) -> TopicAssignment:
                return known if known.topic_id is not None else known._replace(topic_id=random_uuid())

            assignment = await self._broker.cluster_znodes.change_assignment(name, with_id, controller_epoch)
            topics[name] = topics[name]._replace(id=assignment.topic_id or ZERO_UUID)
        return topics
