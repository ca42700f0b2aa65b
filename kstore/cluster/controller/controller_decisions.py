"""Decisions of the controller in a cluster with ZooKeeper. They need no I/O and no clock.

Each event (a broker failed, a topic was created, a request arrived) gives a `Plan`, which others execute:

    plan = finish(controller.on_brokers_changed(live))           # decides; the partitions stay as they are
    versions = ...                                               # write plan.writes, if the znode versions still match
    requests = finish(controller.apply_written(plan, versions))  # updates the image; these go to the brokers

One plan is executed at a time. If another writer was faster, the image keeps the old state until `refresh_states`.
A method that returns `Steps` changes the image in its first step only. No other event may run before its last step.

Kafka: KafkaController.scala, PartitionStateMachine.scala, ReplicaStateMachine.scala, TopicDeletionManager.scala.
"""

import logging
from collections.abc import Callable, Container, Iterable, Iterator, Mapping
from typing import NamedTuple

from kstore.cluster.controller.alter_partition import IsrProposal, decide_isr
from kstore.cluster.controller.broker_requests import BrokerRequest, BrokerRequestBatch
from kstore.cluster.controller.election import (
    elect_in_sync,
    elect_preferred,
    elect_unclean,
    next_state,
    remove_follower,
)
from kstore.cluster.controller.last_replica_standing import (
    IsrIntegrity,
    is_restored,
    isr_integrity,
    needs_log_comparison,
    next_former_isr,
    next_incarnations,
)
from kstore.cluster.controller.log_comparison import LogComparison, LogEnd, LogEndQuery, elect_longest_unclean
from kstore.cluster.controller.log_end_tracker import LogEndTracker
from kstore.cluster.controller.plan import Plan, StopReplica
from kstore.cluster.controller.preferred_leaders import partitions_to_rebalance
from kstore.cluster.image import BrokerImage, ClusterImage, PartitionImage, TopicImage
from kstore.cluster.reassignment import (
    check_replication_factor,
    check_target,
    complete_reassignment,
    is_reassigning,
    original_replicas,
    start_reassignment,
)
from kstore.common.steps import Steps
from kstore.errors import (
    ElectionNotNeededError,
    EligibleLeadersNotAvailableError,
    InvalidReplicaAssignmentError,
    InvalidTopicError,
    KafkaError,
    NoReassignmentInProgressError,
    PreferredLeaderNotAvailableError,
    StaleBrokerEpochError,
    UnknownTopicOrPartitionError,
)
from kstore.errors.frames import drop_frames
from kstore.model import NO_LEADER, TopicPartition

log = logging.getLogger(__name__)

# ElectLeadersRequest.ElectionType
PREFERRED, UNCLEAN = 0, 1

type Refusals = dict[TopicPartition, KafkaError]


class LiveReplicas(NamedTuple):
    """Replicas of one partition: `online` ones have a live broker and a working directory, `electable` ones do not shut
    down either, and `trusted` ones may lead without a comparison of logs."""

    online: frozenset[int]
    electable: frozenset[int]
    trusted: frozenset[int]


class ControllerDecisions:
    def __init__(self, *, broker_id: int, epoch: int) -> None:
        self.broker_id = broker_id
        self.epoch = epoch
        self.image = ClusterImage(controller_id=broker_id)
        self.shutting_down: set[int] = set()
        # Topics that are being deleted -> (broker id, partition) of replicas that are deleted already.
        self.deleting: dict[str, set[tuple[int, int]]] = {}
        # Broker id -> replicas whose log directory has failed.
        self.offline: dict[int, set[TopicPartition]] = {}
        self.log_ends = LogEndTracker()

    # --- brokers, directories, topics ---

    def on_elected(
        self, brokers: Mapping[int, BrokerImage], topics: Mapping[str, TopicImage], to_delete: Iterable[str]
    ) -> Steps[Plan]:
        """Takes over the state of the cluster that a new controller has read, and returns its first plan."""
        self.image = self.image._replace(
            brokers=brokers, topics=dict(topics), topic_names={topic.id: name for name, topic in topics.items()}
        )
        self.deleting = {name: set() for name in to_delete if name in topics}
        # Find the replicas that count as restarted. For a leaderless partition, any ISR member may have just restarted.
        restarted: dict[TopicPartition, Container[int]] = {
            key: brokers if partition.leader == NO_LEADER else self._restarted_since_write(partition)
            for key, partition in self._partitions()
        }
        plan = yield from self._reconcile(
            f"broker {self.broker_id} became the controller", newly_registered_of=lambda key: restarted.get(key, ())
        )
        writes = _with_reassignments(plan.writes, dict(self._partitions_with_state()))
        return self._plan(writes, plan.reason)._replace(newly_registered=frozenset(brokers))

    def on_brokers_changed(self, brokers: Mapping[int, BrokerImage]) -> Steps[Plan]:
        """Plans the elections and ISR changes after brokers registered, failed or changed.

        A new broker epoch means that a broker failed and registered again (rule broker-epoch).
        """
        before = self.image.brokers
        registered = {id for id, broker in brokers.items() if id not in before or before[id].epoch != broker.epoch}
        failed = {id for id, broker in before.items() if id not in brokers or brokers[id].epoch != broker.epoch}
        self.shutting_down -= registered | failed
        self.log_ends.forget_brokers(registered | failed)
        for broker_id in registered | failed:
            self.offline.pop(broker_id, None)
        self.image = self.image._replace(brokers=brokers)
        if not registered and not failed:
            return Plan(sends_live_brokers=dict(before) != dict(brokers))
        log.info("live brokers=%s, registered=%s, failed=%s", sorted(brokers), sorted(registered), sorted(failed))
        events = [f"broker {id} registered" for id in sorted(registered)]
        events += [f"broker {id} failed" for id in sorted(failed - registered)]
        plan = yield from self._reconcile(", ".join(events), newly_registered_of=lambda _key: registered)
        return plan._replace(newly_registered=frozenset(registered), sends_live_brokers=True)

    def on_log_dirs_failed(self, broker_ids: Iterable[int]) -> list[BrokerRequest]:
        """Brokers lost a log directory. Repeats their LeaderAndIsr requests, because the responses name the offline
        replicas."""
        failed = frozenset(broker_ids)
        requests = self._new_requests()
        for key, partition in self._partitions_with_state():
            requests.leader_and_isr(failed.intersection(partition.replicas), key)
        return requests.build()

    def on_replica_states(
        self, broker_id: int, *, online: Iterable[TopicPartition], offline: Iterable[TopicPartition]
    ) -> Steps[Plan]:
        """Records which replicas a broker reported as online or offline.

        Those without a log directory cannot lead and leave the ISR. Those of a full disk return (rule full-disk), and
        lead if their partition has no leader and they are in its ISR.
        """
        before = frozenset(self.offline.get(broker_id, ()))
        after = (before - frozenset(online)) | frozenset(offline)
        if after:
            self.offline[broker_id] = set(after)
        else:
            self.offline.pop(broker_id, None)
        if after == before:
            return Plan()
        returned = frozenset(key for key in before - after if self.state(key) and key.topic not in self.deleting)
        leaderless = {key for key in returned if self._known(key).leader == NO_LEADER}
        event = "has a failed or full log directory" if after - before else "has replicas online again"
        plan = yield from self._reconcile(
            f"broker {broker_id} {event}",
            only=(after - before) | leaderless,
            newly_registered_of=lambda key: (broker_id,) if key in leaderless else (),
        )
        return plan._replace(sends_live_brokers=True, returned=returned)

    def on_topics_created(self, topics: Mapping[str, TopicImage]) -> Steps[Plan]:
        """Topics were created or have more partitions. Elects the first leaders."""
        known = dict(self.image.topics)
        for name, topic in topics.items():
            earlier = known.get(name)
            kept = earlier.partitions if earlier is not None and earlier.id == topic.id else {}
            known[name] = topic._replace(partitions={**topic.partitions, **kept})
        self._set_topics(known)
        keys = [TopicPartition(name, index) for name, topic in topics.items() for index in topic.partitions]
        return (yield from self._reconcile("the partition is new", only=frozenset(keys)))

    def on_topics_removed(self, names: Iterable[str]) -> None:
        """Forgets topics whose znodes are gone."""
        removed = frozenset(names)
        for name in removed:
            self.deleting.pop(name, None)
        self.log_ends.forget_topics(removed)
        self._set_topics({name: topic for name, topic in self.image.topics.items() if name not in removed})

    def refresh_states(self, states: Mapping[TopicPartition, PartitionImage]) -> list[BrokerRequest]:
        """Takes over states that another writer has changed. Returns UpdateMetadata requests for all brokers."""
        # New partitions are skipped: `on_topics_created` adds them, because they need a first leader.
        known = self.image.topics
        self._set_partitions(
            {
                key: state
                for key, state in states.items()
                if key.topic in known and key.partition in known[key.topic].partitions
            }
        )
        requests = self._new_requests()
        requests.update_metadata(self.image.brokers, [key for key in states if self.state(key) is not None])
        return requests.build()

    def decide_again(self, keys: Container[TopicPartition]) -> Steps[Plan]:
        """Decides again on partitions whose state another writer changed first."""
        plan = yield from self._reconcile("another writer changed the state", only=keys)
        partitions = {key: partition for key, partition in self._partitions_with_state() if key in keys}
        return self._plan(_with_reassignments(plan.writes, partitions), plan.reason)

    # --- ISR ---

    def alter_partition(self, key: TopicPartition, proposal: IsrProposal, *, broker_epoch: int) -> Plan:
        """Decides on the ISR that a leader proposes.

        The plan is empty if the ISR is already so. Raises a KafkaError to refuse.
        """
        self._check_broker_epoch(proposal.broker_id, broker_epoch)
        current = self.state(key)
        if current is None or key.topic in self.deleting:
            raise UnknownTopicOrPartitionError(f"there is no partition {key}")
        # A replica whose directory failed cannot join, even if it had caught up before.
        brokers = {id: broker for id, broker in self.image.brokers.items() if key not in self.offline.get(id, ())}
        after = decide_isr(current, proposal, brokers=brokers, shutting_down=self.shutting_down)
        if after is None:
            return Plan()
        return self._plan({key: after}, "proposed by the leader")._replace(sends_leader_and_isr=False)

    def controlled_shutdown(self, broker_id: int, broker_epoch: int) -> Steps[Plan]:
        """Moves the leadership of a broker that stops to other ISR members, and takes its followers out of the ISR.

        Partitions with one replica stay as they are. Raises StaleBrokerEpochError.
        """
        self._check_broker_epoch(broker_id, broker_epoch)
        self.shutting_down.add(broker_id)
        writes: dict[TopicPartition, PartitionImage] = {}
        stop = []
        for key, partition in self._partitions_with_state():
            if broker_id not in partition.replicas or len(partition.replicas) == 1:
                continue
            live = self._live_replicas(key, partition)
            if partition.leader == broker_id:
                after = elect_in_sync(partition, electable=live.trusted)
            else:
                stop.append(StopReplica(broker_id, key, delete=False))
                after = remove_follower(partition, broker_id) if partition.leader in live.online else None
            if after is not None:
                writes[key] = after
            yield
        return self._plan(writes, f"broker {broker_id} shuts down")._replace(stop=tuple(stop))

    def led_by(self, broker_id: int) -> list[TopicPartition]:
        """Partitions with several replicas that this broker leads."""
        return [
            key
            for key, partition in self._partitions()
            if partition.leader == broker_id and len(partition.replicas) > 1
        ]

    # --- elections ---

    def topics_without_leader(self) -> frozenset[str]:
        """Topics with a partition that only an unclean election can give a leader."""
        return frozenset(
            key.topic
            for key, partition in self._partitions_with_state()
            if partition.leader == NO_LEADER
            and key not in self.log_ends.awaiting
            and self._live_replicas(key, partition).electable
        )

    def log_end_queries(self) -> dict[TopicPartition, LogEndQuery]:
        """Queries for the partitions that await log ends."""
        queries = {}
        for key in sorted(self.log_ends.awaiting):
            partition = self.state(key)
            if partition is not None:
                queries[key] = self._log_end_query(key, partition)
        return queries

    def unclean_candidates(self, keys: Iterable[TopicPartition] | None) -> dict[TopicPartition, LogEndQuery]:
        """Queries for partitions in which an unclean election has a choice; of all partitions if `keys` is None.

        An administrator's election sends them first, so that the longest log leads (`record_log_ends`).
        """
        queries = {}
        for key in [key for key, _ in self._partitions_with_state()] if keys is None else keys:
            partition = self.state(key)
            if partition is None or partition.leader != NO_LEADER or key in self.log_ends.awaiting:
                continue
            live = self._live_replicas(key, partition)
            if len(live.electable) > 1 and elect_in_sync(partition, electable=live.trusted) is None:
                queries[key] = self._log_end_query(key, partition)
        return queries

    def _log_end_query(self, key: TopicPartition, partition: PartitionImage) -> LogEndQuery:
        electable = self._live_replicas(key, partition).electable
        return LogEndQuery(self.image.topics[key.topic].id, partition.leader_epoch, electable)

    def record_log_ends(
        self, queries: Mapping[TopicPartition, LogEndQuery], ends: Mapping[TopicPartition, Mapping[int, LogEnd]]
    ) -> None:
        """Keeps the responses to `unclean_candidates` for the election that follows."""
        current = self.unclean_candidates(queries)
        for key in current.keys() & queries.keys():
            if current[key].leader_epoch == queries[key].leader_epoch:
                self.log_ends.record(key, ends.get(key, {}))

    def elect_by_log_end(
        self,
        queries: Mapping[TopicPartition, LogEndQuery],
        ends: Mapping[TopicPartition, Mapping[int, LogEnd]],
        *,
        min_isr: Mapping[str, int],
    ) -> Plan:
        """Elects the most complete logs of the partitions that await log ends, unless a silent replica may have the
        only copy of an acknowledged record (rule last-replica-standing).

        `min_isr` has min.insync.replicas by topic, and 0 if the topic allows unclean elections.
        """
        writes = {}
        for key, query in queries.items():
            partition = self.state(key)
            if key not in self.log_ends.awaiting or partition is None or partition.leader_epoch != query.leader_epoch:
                continue
            electable = self._live_replicas(key, partition).electable
            known = {id: end for id, end in ends.get(key, {}).items() if id in electable}
            comparison = LogComparison(partition, known, self.image.brokers, min_isr.get(key.topic, 1))
            if not electable <= query.replicas and not comparison.has_enough_witnesses:
                continue  # Another replica has returned, and a later query includes it.
            self.log_ends.record_and_log(key, partition, known)
            is_slow = self.log_ends.should_ask_again(key, silent=electable - known.keys())
            if comparison.must_wait or (is_slow and not comparison.has_enough_witnesses):
                continue
            if (elected := comparison.elect()) is not None:
                writes[key] = elected
        return self._plan(writes, "its log is the most complete")

    def has_silent_replicas(self) -> bool:
        """True while a live replica has not reported its log end."""
        return any(
            query.replicas - set(self.log_ends.ends_of(key) or ()) for key, query in self.log_end_queries().items()
        )

    def elect_unclean_leaders(self, topics: Container[str]) -> Plan:
        """Elects replicas outside the ISR for the leaderless partitions of `topics`, which allow it
        (unclean.leader.election.enable)."""
        writes = {}
        for key, partition in self._partitions_with_state():
            is_waiting = key in self.log_ends.awaiting or is_restored(partition)
            if partition.leader == NO_LEADER and key.topic in topics and not is_waiting:
                elected = elect_unclean(partition, electable=self._live_replicas(key, partition).electable)
                if elected is not None:
                    writes[key] = elected
        return self._plan(writes, "no ISR member is online, and unclean.leader.election.enable is true")

    def elect_leaders(self, kind: int, keys: Iterable[TopicPartition] | None) -> tuple[Plan, Refusals]:
        """ElectLeaders of an administrator (KIP-183, KIP-460), for all partitions if `keys` is None."""
        writes: dict[TopicPartition, PartitionImage] = {}
        refusals: Refusals = {}
        wanted = [key for key, _ in self._partitions()] if keys is None else list(dict.fromkeys(keys))
        for key in wanted:
            try:
                writes[key] = self._elect_preferred(key) if kind == PREFERRED else self._elect_any(key)
            except KafkaError as error:
                refusals[key] = drop_frames(error)
        name = "preferred" if kind == PREFERRED else "unclean"
        return self._plan(writes, f"{name} election of an administrator"), refusals

    def _elect_preferred(self, key: TopicPartition) -> PartitionImage:
        """The state of a partition with its preferred replica as leader. Raises KafkaError."""
        partition = self._partition_to_elect(key)
        if partition.leader == partition.replicas[0]:
            raise ElectionNotNeededError(f"broker {partition.leader} already leads {key}")
        live = self._live_replicas(key, partition)
        elected = elect_preferred(partition, electable=live.trusted)
        if elected is None:
            raise PreferredLeaderNotAvailableError(
                f"broker {partition.replicas[0]} cannot lead {key}: the ISR is {list(partition.isr)}, electable are"
                f" {sorted(live.trusted)}"
            )
        return elected

    def _elect_any(self, key: TopicPartition) -> PartitionImage:
        """Elects an ISR member if possible, otherwise the longest log. Raises KafkaError."""
        partition = self._partition_to_elect(key)
        live = self._live_replicas(key, partition)
        if partition.leader in live.online:
            raise ElectionNotNeededError(f"broker {partition.leader} leads {key}")
        ends = self.log_ends.ends_of(key)
        elected = elect_in_sync(partition, electable=live.trusted)
        silent = sorted(live.electable - ends.keys()) if ends is not None and len(live.electable) > 1 else []
        if elected is None and silent:
            raise EligibleLeadersNotAvailableError(
                f"brokers {silent} are live, but have not reported their log of {key}, which may be the longest:"
                " repeat the election, or stop them first"
            )
        if elected is None and key in self.log_ends.awaiting:
            if ends is None:
                raise EligibleLeadersNotAvailableError(f"{key} awaits the log ends of its replicas")
            known = {id: end for id, end in ends.items() if id in live.electable}
            elected = LogComparison(partition, known, self.image.brokers, min_isr=0).elect()
        if elected is None:
            elected = elect_longest_unclean(partition, ends or {}, electable=live.electable)
        if elected is None:
            raise EligibleLeadersNotAvailableError(f"no replica of {key} is online: {list(partition.replicas)}")
        return elected

    def _partition_to_elect(self, key: TopicPartition) -> PartitionImage:
        """The state of a partition for an election. Raises KafkaError if it is unknown or being deleted."""
        partition = self._known(key)
        if key.topic in self.deleting:
            raise InvalidTopicError(f"topic {key.topic!r} is being deleted")
        return partition

    def rebalance_leaders(self, percentage: int) -> Plan:
        """Elects preferred replicas if other brokers lead more than `percentage` of a broker's partitions
        (auto.leader.rebalance.enable)."""
        writes = {}
        partitions = dict(self._partitions_with_state())
        for key in partitions_to_rebalance(partitions.items(), percentage=percentage):
            live = self._live_replicas(key, partitions[key])
            elected = elect_preferred(partitions[key], electable=live.trusted)
            if elected is not None:
                writes[key] = elected
        return self._plan(writes, "automatic preferred election")

    # --- reassignment ---

    def alter_reassignments(
        self, targets: Mapping[TopicPartition, tuple[int, ...] | None], *, keeps_counts: bool = False
    ) -> tuple[Plan, Refusals]:
        """AlterPartitionReassignments: starts to move partitions to other replicas, or cancels that if the target is
        None. With `keeps_counts`, it refuses targets that would change the replication factor (KIP-860)."""
        writes: dict[TopicPartition, PartitionImage] = {}
        refusals: Refusals = {}
        for key, target in targets.items():
            try:
                after = self._reassign(key, target, keeps_counts=keeps_counts)
            except KafkaError as error:
                refusals[key] = drop_frames(error)
            else:
                if after is not None:
                    writes[key] = after
        return self._reassignment_plan(writes, "reassignment started"), refusals

    def _reassign(
        self, key: TopicPartition, target: tuple[int, ...] | None, *, keeps_counts: bool
    ) -> PartitionImage | None:
        """The new state, or None if the partition has these replicas already. Raises KafkaError."""
        partition = self._known(key)
        if key.topic in self.deleting:
            raise UnknownTopicOrPartitionError(f"topic {key.topic!r} is being deleted")
        if target is None:
            if not is_reassigning(partition):
                raise NoReassignmentInProgressError(f"{key} is not being reassigned")
            replicas = original_replicas(partition)
        else:
            replicas = target
            check_target(partition, replicas, live=frozenset(self.image.brokers) - self.shutting_down)
            if keeps_counts:
                check_replication_factor(key, partition, target)
        if replicas == partition.replicas and not is_reassigning(partition):
            return None
        live = self._live_replicas(key, partition)
        started = start_reassignment(partition, replicas, electable=live.trusted)
        if key in self.log_ends.awaiting and not set(partition.isr) <= set(started.replicas):
            raise InvalidReplicaAssignmentError(
                f"{list(started.replicas)} lack a member of the ISR {list(partition.isr)}, while {key} awaits the"
                " log ends of its replicas"
            )
        completed = complete_reassignment(started, online=live.online, electable=live.trusted, raises_epoch=False)
        return completed or started

    def complete_reassignments(self, keys: Iterable[TopicPartition] | None = None) -> Plan:
        """Ends the reassignments whose target replicas are in sync; checks all partitions if `keys` is None."""
        partitions = self._partitions_with_state() if keys is None else ((key, self.state(key)) for key in keys)
        writes = {}
        for key, partition in partitions:
            if partition is not None and is_reassigning(partition) and key.topic not in self.deleting:
                live = self._live_replicas(key, partition)
                completed = complete_reassignment(partition, online=live.online, electable=live.trusted)
                if completed is not None:
                    writes[key] = completed
        return self._reassignment_plan(writes, "reassignment completed")

    def reassignments(self) -> dict[TopicPartition, PartitionImage]:
        return {key: partition for key, partition in self._partitions() if is_reassigning(partition)}

    def _reassignment_plan(self, writes: Mapping[TopicPartition, PartitionImage], reason: str) -> Plan:
        stop = [
            StopReplica(replica, key, delete=True)
            for key, after in writes.items()
            for replica in self._known(key).replicas
            if replica not in after.replicas
        ]
        return self._plan(writes, reason)._replace(reassigned=frozenset(writes), stop=tuple(stop))

    # --- deletion ---

    def delete_topics(self, names: Iterable[str]) -> Steps[list[BrokerRequest]]:
        """Requests that make all brokers forget the topics and delete their replicas, including those of a
        reassignment.

        Brokers that are not alive get them after their next registration.
        """
        topics = {name: self.image.topics[name] for name in names if name in self.image.topics}
        new: dict[str, set[tuple[int, int]]] = {name: set() for name in topics if name not in self.deleting}
        self.deleting |= new
        requests = self._new_requests()
        for name, topic in topics.items():
            if name in new:
                log.info("topic %s: deletion started", name)
            keys = [TopicPartition(name, index) for index in topic.partitions]
            requests.update_metadata(self.image.brokers, keys)
            for key in keys:
                requests.stop_replica(topic.partitions[key.partition].replicas, key, delete=True)
                yield
        return requests.build(deleted=topics)

    def on_replicas_deleted(self, broker_id: int, keys: Iterable[TopicPartition]) -> list[str]:
        """A broker deleted replicas. Returns the topics without a replica left, whose znodes can be removed."""
        topics: dict[str, TopicImage] = {}
        for key in keys:
            if key.topic in self.image.topics and key.topic in self.deleting:
                self.deleting[key.topic].add((broker_id, key.partition))
                self.offline.get(broker_id, set()).discard(key)  # A new topic may get the same name.
                topics[key.topic] = self.image.topics[key.topic]
        return [
            name
            for name, topic in topics.items()
            if self.deleting[name].issuperset(
                (replica, index) for index, partition in topic.partitions.items() for replica in partition.replicas
            )
        ]

    def awaited_by_deletions(self) -> dict[str, list[int]]:
        """The topics whose deletion cannot end, each with the brokers that are down and still have its replicas."""
        awaited = {
            name: {
                replica
                for index, partition in self.image.topics[name].partitions.items()
                for replica in partition.replicas
                if replica not in self.image.brokers and (replica, index) not in deleted
            }
            for name, deleted in self.deleting.items()
            if name in self.image.topics
        }
        return {name: sorted(brokers) for name, brokers in awaited.items() if brokers}

    # --- after a write ---

    def apply_written(self, plan: Plan, versions: Mapping[TopicPartition, int | None]) -> Steps[list[BrokerRequest]]:
        """Puts the written states into the image. Returns the requests for them and for the rest of the plan.

        `versions` are those of the znodes now, None if another writer was faster.
        """
        before = {key: self.state(key) for key in plan.writes}
        written = {
            key: plan.writes[key]._replace(partition_epoch=version)
            for key, version in versions.items()
            if version is not None and key.topic in self.image.topics
        }
        self._set_partitions(written)
        brokers, requests = self.image.brokers, self._new_requests()
        if plan.sends_leader_and_isr:
            for key, state in written.items():
                self._add_leader_and_isr(requests, key, before[key], state, is_created=key in plan.created)
                yield
        if written or plan.newly_registered or plan.sends_live_brokers:
            requests.update_metadata(brokers, [*written, *sorted(plan.returned)])
        if plan.newly_registered:
            partitions = list(self._partitions_with_state())
            requests.update_metadata(plan.newly_registered & frozenset(brokers), [key for key, _ in partitions])
            for key, partition in partitions:
                for replica in plan.newly_registered.intersection(partition.replicas):
                    is_new = key in plan.created or _may_create_log(partition, replica)
                    requests.leader_and_isr([replica], key, is_new=is_new)
                yield
        for broker_id, key, delete in plan.stop:
            # Send no StopReplica if the write of the new state failed, because the replica still belongs to the
            # partition.
            if key in written or key not in plan.writes:
                requests.stop_replica([broker_id], key, delete=delete)
        yield from requests.prepare()
        built = requests.build(metadata_first=bool(plan.newly_registered))
        if plan.newly_registered:
            built += yield from self.delete_topics(self.deleting)
        return built

    def _add_leader_and_isr(
        self,
        requests: BrokerRequestBatch,
        key: TopicPartition,
        before: PartitionImage | None,
        state: PartitionImage,
        *,
        is_created: bool,
    ) -> None:
        previous_leader = NO_LEADER if before is None else before.leader
        for replica in state.replicas:
            # Send no LeaderAndIsr to a follower that shuts down and has left the ISR, because it has stopped this
            # replica already. A previous leader gets one, because it must learn its successor.
            if replica not in self.shutting_down or replica in state.isr or replica in (previous_leader, state.leader):
                requests.leader_and_isr([replica], key, is_new=is_created or _may_create_log(state, replica))

    def state(self, key: TopicPartition) -> PartitionImage | None:
        """The state of a partition, or None if it does not exist or has not had a leader yet."""
        topic = self.image.topics.get(key.topic)
        partition = None if topic is None else topic.partitions.get(key.partition)
        return None if partition is None or partition.partition_epoch < 0 else partition

    # --- helpers ---

    def _known(self, key: TopicPartition) -> PartitionImage:
        """The state of a partition. Raises UnknownTopicOrPartitionError."""
        partition = self.state(key)
        if partition is None:
            raise UnknownTopicOrPartitionError(f"there is no partition {key}")
        return partition

    def _check_broker_epoch(self, broker_id: int, broker_epoch: int) -> None:
        """Raises StaleBrokerEpochError unless the broker is registered with this epoch."""
        broker = self.image.brokers.get(broker_id)
        if broker is None or broker.epoch != broker_epoch:
            raise StaleBrokerEpochError(f"broker {broker_id} is not registered with broker epoch {broker_epoch}")

    def _partitions(self) -> Iterator[tuple[TopicPartition, PartitionImage]]:
        """All partitions, except those of topics that are being deleted."""
        for name, topic in self.image.topics.items():
            if name not in self.deleting:
                for index, partition in topic.partitions.items():
                    yield TopicPartition(name, index), partition

    def _partitions_with_state(self) -> Iterator[tuple[TopicPartition, PartitionImage]]:
        return ((key, partition) for key, partition in self._partitions() if partition.partition_epoch >= 0)

    def _live_replicas(self, key: TopicPartition, partition: PartitionImage) -> LiveReplicas:
        online = frozenset(
            replica
            for replica in partition.replicas
            if replica in self.image.brokers and key not in self.offline.get(replica, ())
        )
        electable = online - self.shutting_down
        suspect = self._integrity(partition).suspect
        if key in self.log_ends.awaiting:
            suspect = suspect.union(partition.isr)
        return LiveReplicas(online, electable, electable - suspect)

    def _integrity(self, partition: PartitionImage) -> IsrIntegrity:
        return isr_integrity(partition, self.image.brokers)

    def _restarted_since_write(self, partition: PartitionImage) -> frozenset[int]:
        """ISR members that registered after this state was written.

        No controller has handled their failure yet. A leader among them may lack records that were acknowledged in its
        epoch (rule broker-epoch).
        """
        brokers = self.image.brokers
        return frozenset(
            replica for replica in partition.isr if replica in brokers and brokers[replica].epoch > partition.mzxid >= 0
        )

    def _reconcile(
        self,
        reason: str,
        *,
        only: Container[TopicPartition] | None = None,
        newly_registered_of: Callable[[TopicPartition], Container[int]] = lambda _key: (),
    ) -> Steps[Plan]:
        """Elects leaders and shrinks ISRs to match the live replicas. `newly_registered_of` returns the replicas of a
        partition that have just registered."""
        writes = {}
        for key, partition in self._partitions():
            if only is None or key in only:
                after = self._next_state(key, partition, restarted=newly_registered_of(key))
                if after is not None:
                    writes[key] = after
                yield
        return self._plan(writes, reason)

    def _next_state(
        self, key: TopicPartition, partition: PartitionImage, *, restarted: Container[int]
    ) -> PartitionImage | None:
        """The new state or None. Also notes whether the partition awaits log ends."""
        live = self._live_replicas(key, partition)
        integrity = self._integrity(partition)
        if key in self.log_ends.awaiting:
            restarted = partition.isr  # They count as restarted until their logs have been compared.
        needs_log_ends = needs_log_comparison(
            partition, electable=live.electable, restarted=restarted, integrity=integrity
        )
        after = next_state(
            partition,
            online=live.online,
            electable=live.electable,
            restarted=[replica for replica in partition.isr if replica in restarted or replica in integrity.suspect],
            intact=integrity.intact,
            awaits_log_ends=needs_log_ends,
        )
        if not needs_log_ends or (after or partition).leader != NO_LEADER:
            self.log_ends.forget(key)
        else:
            self.log_ends.wait_for(key)
        return after

    def _plan(self, writes: Mapping[TopicPartition, PartitionImage], reason: str) -> Plan:
        stamped = {
            key: state._replace(
                controller_epoch=self.epoch,
                incarnations=next_incarnations(self.state(key), state, self.image.brokers),
                former_isr=next_former_isr(self.state(key), state),
            )
            for key, state in writes.items()
        }
        created = frozenset(key for key, state in stamped.items() if state.partition_epoch < 0)
        return Plan(stamped, created, reason=reason)

    def _set_topics(self, topics: Mapping[str, TopicImage]) -> None:
        names = {topic.id: name for name, topic in topics.items()}
        self.image = self.image._replace(topics=topics, topic_names=names)

    def _set_partitions(self, states: Mapping[TopicPartition, PartitionImage]) -> None:
        topics = dict(self.image.topics)
        by_topic: dict[str, dict[int, PartitionImage]] = {}
        for key, state in states.items():
            if state.leader != NO_LEADER:
                self.log_ends.forget(key)
            by_topic.setdefault(key.topic, {})[key.partition] = state
        for name, changed in by_topic.items():
            topics[name] = topics[name]._replace(partitions={**topics[name].partitions, **changed})
        self.image = self.image._replace(topics=topics)

    def _new_requests(self) -> BrokerRequestBatch:
        return BrokerRequestBatch(
            self.image, controller_id=self.broker_id, controller_epoch=self.epoch, offline_directories=self.offline
        )


def _with_reassignments(
    writes: Mapping[TopicPartition, PartitionImage], partitions: Mapping[TopicPartition, PartitionImage]
) -> dict[TopicPartition, PartitionImage]:
    """Adds a new leader epoch for each partition that is being reassigned, because an earlier controller may have
    failed before it sent the new replicas to the leader."""
    repeated = {
        key: partition._replace(leader_epoch=partition.leader_epoch + 1)
        for key, partition in partitions.items()
        if is_reassigning(partition) and key not in writes
    }
    return {**writes, **repeated}


def _may_create_log(partition: PartitionImage, replica: int) -> bool:
    """True for a replica that has not joined the ISR yet. If a later one has no log, its directory has failed."""
    return replica in partition.adding_replicas and replica not in partition.isr


def log_change(key: TopicPartition, before: PartitionImage | None, after: PartitionImage, reason: str) -> None:
    """Logs each change of the leader, the ISR and the replicas."""
    if before is None:
        log.info("%s: partition created, %s", key, _leadership(after))
        return
    if (before.leader, before.isr) != (after.leader, after.isr):
        event = "ISR changed" if before.leader == after.leader else "leader changed"
        log.info("%s: %s, %s, before: %s (%s)", key, event, _leadership(after), _leadership(before), reason)
    if before.replicas != after.replicas:
        log.info("%s: replicas=%s, before: %s (%s)", key, list(after.replicas), list(before.replicas), reason)


def _leadership(partition: PartitionImage) -> str:
    return f"leader={partition.leader}, leader_epoch={partition.leader_epoch}, isr={list(partition.isr)}"
