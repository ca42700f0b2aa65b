"""Decisions of the controller: partition states and requests to brokers."""

import pytest

from kstore.cluster.controller.alter_partition import IsrProposal
from kstore.cluster.controller.broker_requests import DELETED
from kstore.cluster.controller.controller_decisions import PREFERRED, UNCLEAN, ControllerDecisions
from kstore.cluster.controller.log_comparison import LogEnd, LogEndQuery
from kstore.cluster.controller.log_end_tracker import MAX_UNANSWERED_QUERIES
from kstore.cluster.controller.plan import Plan
from kstore.cluster.image import BrokerEndpoint, BrokerImage, PartitionImage, TopicImage
from kstore.cluster.zk.restore import restored_state
from kstore.common.steps import finish
from kstore.errors import (
    ElectionNotNeededError,
    EligibleLeadersNotAvailableError,
    IneligibleReplicaError,
    InvalidReplicaAssignmentError,
    InvalidReplicationFactorError,
    InvalidTopicError,
    NoReassignmentInProgressError,
    PreferredLeaderNotAvailableError,
    StaleBrokerEpochError,
    UnknownTopicOrPartitionError,
)
from kstore.model import TopicPartition
from kstore.protocol.messages.leader_and_isr import LeaderAndIsrRequest
from kstore.protocol.messages.stop_replica import StopReplicaRequest
from kstore.protocol.messages.update_metadata import UpdateMetadataRequest
from tests.executed_lines import executed_lines

KEY = TopicPartition("orders", 0)
ID = bytes(15) + b"\x07"


def brokers(*ids: int, lives: dict[int, str] | None = None, **epochs: int) -> dict[int, BrokerImage]:
    return {
        id: BrokerImage(
            id,
            (BrokerEndpoint("PLAINTEXT", "h", 9000 + id),),
            None,
            epochs.get(f"b{id}", 100 + id),
            (lives or {}).get(id, ""),
        )
        for id in ids
    }


def topic(*replicas: int, name: str = "orders") -> dict[str, TopicImage]:
    partition = PartitionImage(replicas, isr=(), leader=-1, leader_epoch=-1, partition_epoch=-1)
    return {name: TopicImage(name, ID, {0: partition})}


def apply_writes(controller: ControllerDecisions, plan: Plan):
    """Applies all writes: partition epochs rise by one."""
    return finish(
        controller.apply_written(plan, {key: state.partition_epoch + 1 for key, state in plan.writes.items()})
    )


@pytest.fixture
def controller() -> ControllerDecisions:
    """Brokers 1, 2 and 3 are live, and broker 1 leads orders-0."""
    made = ControllerDecisions(broker_id=1, epoch=5)
    apply_writes(made, finish(made.on_elected(brokers(1, 2, 3), topic(1, 2), [])))
    return made


def state(controller: ControllerDecisions) -> PartitionImage:
    found = controller.state(KEY)
    assert found is not None
    return found


def kinds(requests) -> list[tuple[int, type]]:
    return [(request.broker_id, type(request.message)) for request in requests]


def test_first_live_replica_leads_new_partition() -> None:
    controller = ControllerDecisions(broker_id=1, epoch=5)
    plan = finish(controller.on_elected(brokers(2, 3), topic(1, 2, 3), []))
    written = plan.writes[KEY]
    assert (written.leader, written.isr, written.leader_epoch, written.controller_epoch) == (2, (2, 3), 0, 5)
    assert plan.created == {KEY}
    requests = apply_writes(controller, plan)
    # The live brokers are sent before the leaders.
    assert kinds(requests) == [
        (2, UpdateMetadataRequest),
        (3, UpdateMetadataRequest),
        (2, LeaderAndIsrRequest),
        (3, LeaderAndIsrRequest),
    ]
    (report_log_ends,) = requests[-1].message.topic_states
    assert (
        report_log_ends.topic_id,
        report_log_ends.partition_states[0].is_new,
        requests[-1].message.broker_epoch,
    ) == (ID, True, 103)


def test_next_isr_member_replaces_failed_leader(controller: ControllerDecisions) -> None:
    plan = finish(controller.on_brokers_changed(brokers(2, 3)))
    written = plan.writes[KEY]
    assert (written.leader, written.isr, written.leader_epoch, written.partition_epoch) == (2, (2,), 1, 0)
    assert kinds(apply_writes(controller, plan)) == [
        (2, LeaderAndIsrRequest),
        (2, UpdateMetadataRequest),
        (3, UpdateMetadataRequest),
    ]
    assert state(controller).partition_epoch == 1


def test_failed_follower_leaves_isr_and_raises_leader_epoch(controller: ControllerDecisions) -> None:
    written = finish(controller.on_brokers_changed(brokers(1, 3))).writes[KEY]
    assert (written.leader, written.isr, written.leader_epoch) == (1, (1,), 1)


def test_last_isr_member_stays_in_isr_and_leads_after_its_return(controller: ControllerDecisions) -> None:
    apply_writes(controller, finish(controller.on_brokers_changed(brokers(1, 3))))
    apply_writes(controller, finish(controller.on_brokers_changed(brokers(3))))
    assert (state(controller).leader, state(controller).isr) == (-1, (1,))
    # Broker 2 may lack acknowledged records.
    apply_writes(controller, finish(controller.on_brokers_changed(brokers(2, 3))))
    assert state(controller).leader == -1
    apply_writes(controller, finish(controller.on_brokers_changed(brokers(1, 2, 3, b1=200))))
    # After several attempts, silent replicas outside the ISR are not waited for.
    for _ in range(MAX_UNANSWERED_QUERIES - 1):
        assert not report_log_ends(controller, {1: LogEnd(0, 5)}).writes
        assert controller.has_silent_replicas()
    apply_writes(controller, report_log_ends(controller, {1: LogEnd(0, 5)}))
    assert (state(controller).leader, state(controller).isr) == (1, (1,))


def test_new_broker_epoch_counts_as_failure_and_return(controller: ControllerDecisions) -> None:
    plan = finish(controller.on_brokers_changed(brokers(1, 2, 3, b1=200)))
    assert (plan.writes[KEY].leader, plan.writes[KEY].isr, plan.newly_registered) == (2, (2,), {1})
    apply_writes(controller, plan)


def test_state_of_a_lost_race_is_not_sent(controller: ControllerDecisions) -> None:
    before = state(controller)
    plan = finish(controller.on_brokers_changed(brokers(2, 3)))
    # The live brokers are sent anyway.
    requests = finish(controller.apply_written(plan, {KEY: None}))
    assert [request.message.topic_states for request in requests] == [[], []]
    assert state(controller) == before


def test_accepted_isr_proposal_is_sent_as_metadata_only(controller: ControllerDecisions) -> None:
    apply_writes(controller, finish(controller.on_brokers_changed(brokers(1, 3))))
    apply_writes(controller, finish(controller.on_brokers_changed(brokers(1, 2, 3, b2=200))))
    current = state(controller)
    proposal = IsrProposal(1, current.leader_epoch, current.partition_epoch, {1: 101, 2: 200})
    plan = controller.alter_partition(KEY, proposal, broker_epoch=101)
    assert plan.writes[KEY].leader_epoch == current.leader_epoch
    assert {kind for _, kind in kinds(apply_writes(controller, plan))} == {UpdateMetadataRequest}
    assert state(controller).isr == (1, 2)
    # The response was lost, and the leader repeats its proposal.
    assert controller.alter_partition(KEY, proposal, broker_epoch=101) == Plan()


def test_proposal_with_stale_broker_epoch_or_unknown_partition_is_refused(controller: ControllerDecisions) -> None:
    with pytest.raises(StaleBrokerEpochError):
        controller.alter_partition(KEY, IsrProposal(1, 0, 0, {1: -1}), broker_epoch=99)
    with pytest.raises(UnknownTopicOrPartitionError):
        controller.alter_partition(TopicPartition("none", 0), IsrProposal(1, 0, 0, {1: -1}), broker_epoch=101)


def test_controlled_shutdown_moves_leadership(controller: ControllerDecisions) -> None:
    assert controller.led_by(1) == [KEY]
    apply_writes(controller, finish(controller.controlled_shutdown(1, 101)))
    assert (state(controller).leader, controller.led_by(1)) == (2, [])


def test_controlled_shutdown_stops_followers(controller: ControllerDecisions) -> None:
    requests = apply_writes(controller, finish(controller.controlled_shutdown(2, 102)))
    assert state(controller).isr == (1,)
    (stop,) = [request for request in requests if isinstance(request.message, StopReplicaRequest)]
    (report_log_ends,) = stop.message.topic_states[0].partition_states
    assert (stop.broker_id, report_log_ends.delete_partition, report_log_ends.leader_epoch) == (2, False, 1)


def test_topic_is_removed_after_its_last_replica(controller: ControllerDecisions) -> None:
    requests = finish(controller.delete_topics(["orders"]))
    metadata = [request.message for request in requests if isinstance(request.message, UpdateMetadataRequest)]
    assert [each.topic_states[0].partition_states[0].leader for each in metadata] == [DELETED] * 3
    assert not controller.on_replicas_deleted(1, [KEY])
    # Broker 2 is offline. It gets StopReplica after its return.
    apply_writes(controller, finish(controller.on_brokers_changed(brokers(1, 3))))
    again = apply_writes(controller, finish(controller.on_brokers_changed(brokers(1, 2, 3, b2=200))))
    assert (2, StopReplicaRequest) in kinds(again)
    assert (2, LeaderAndIsrRequest) not in kinds(again)
    assert controller.on_replicas_deleted(2, [KEY]) == ["orders"]
    controller.on_topics_removed(["orders"])
    assert controller.image.topics == {}


def test_deletion_of_many_topics_sends_one_request_of_each_type(controller: ControllerDecisions) -> None:
    apply_writes(controller, finish(controller.on_topics_created(topic(1, 2, name="letters"))))
    requests = finish(controller.delete_topics(["orders", "letters", "unknown"]))
    assert kinds(requests) == [
        *((id, UpdateMetadataRequest) for id in (1, 2, 3)),
        *((id, StopReplicaRequest) for id in (1, 2)),
    ]
    assert all([each.topic_name for each in sent.message.topic_states] == ["orders", "letters"] for sent in requests)
    letters = TopicPartition("letters", 0)
    assert controller.on_replicas_deleted(1, [KEY, letters]) == []
    assert controller.on_replicas_deleted(2, [letters]) == ["letters"]


def test_deleted_replicas_cost_no_more_than_their_number() -> None:
    def lines_for(size: int) -> int:
        controller = ControllerDecisions(broker_id=1, epoch=5)
        partitions = dict.fromkeys(range(size), topic(1)["orders"].partitions[0])
        finish(controller.on_elected(brokers(1), {"orders": TopicImage("orders", ID, partitions)}, ["orders"]))
        keys = [TopicPartition("orders", index) for index in partitions]
        with executed_lines() as lines:
            assert controller.on_replicas_deleted(1, keys) == ["orders"]
        return lines.count

    assert lines_for(200) <= 10 * lines_for(20)


def test_broker_failure_is_sent_to_all_brokers(controller: ControllerDecisions) -> None:
    requests = apply_writes(controller, finish(controller.on_brokers_changed(brokers(1, 2))))
    assert kinds(requests) == [(1, UpdateMetadataRequest), (2, UpdateMetadataRequest)]
    assert {broker.id for broker in requests[0].message.live_brokers} == {1, 2}


def test_new_broker_address_is_sent_to_all_brokers(controller: ControllerDecisions) -> None:
    moved = brokers(1, 2, 3)
    moved[3] = moved[3]._replace(endpoints=(BrokerEndpoint("PLAINTEXT", "elsewhere", 9003),))
    requests = apply_writes(controller, finish(controller.on_brokers_changed(moved)))
    assert {kind for _, kind in kinds(requests)} == {UpdateMetadataRequest}
    assert apply_writes(controller, finish(controller.on_brokers_changed(moved))) == []


def test_new_controller_removes_dead_brokers_from_isr() -> None:
    topics = topic(1, 2)
    written = PartitionImage((1, 2), isr=(1, 2), leader=1, leader_epoch=3, partition_epoch=4, controller_epoch=4)
    topics["orders"] = topics["orders"]._replace(partitions={0: written})
    controller = ControllerDecisions(broker_id=1, epoch=5)
    assert finish(controller.on_elected(brokers(1, 3), topics, [])).writes[KEY].isr == (1,)


# --- directories ---


def test_broker_with_failed_log_dir_gets_its_leader_and_isr_again(controller: ControllerDecisions) -> None:
    (request,) = controller.on_log_dirs_failed([2])
    (report_log_ends,) = request.message.topic_states
    assert (
        request.broker_id,
        report_log_ends.partition_states[0].leader_epoch,
        report_log_ends.partition_states[0].is_new,
    ) == (2, 0, False)


def test_offline_replica_loses_leadership(controller: ControllerDecisions) -> None:
    plan = finish(controller.on_replica_states(1, online=[], offline=[KEY]))
    assert (plan.writes[KEY].leader, plan.writes[KEY].isr) == (2, (2,))
    requests = apply_writes(controller, plan)
    metadata = next(request.message for request in requests if isinstance(request.message, UpdateMetadataRequest))
    assert metadata.topic_states[0].partition_states[0].offline_replicas == [1]
    # A repeated report changes nothing. A proposal cannot add the replica to the ISR before the broker has restarted.
    assert not finish(controller.on_replica_states(1, online=[], offline=[KEY])).sends_live_brokers
    with pytest.raises(IneligibleReplicaError):
        in_sync(controller, 1, 2)
    apply_writes(controller, finish(controller.on_brokers_changed(brokers(1, 2, 3, b1=200))))
    assert controller.offline == {}


def test_replica_that_is_online_again_leads_its_leaderless_partition(controller: ControllerDecisions) -> None:
    for broker_id in (1, 2):
        apply_writes(controller, finish(controller.on_replica_states(broker_id, online=[], offline=[KEY])))
    assert (state(controller).leader, state(controller).isr) == (-1, (2,))
    requests = apply_writes(controller, finish(controller.on_replica_states(1, online=[KEY], offline=[])))
    assert state(controller).leader == -1
    metadata = next(request.message for request in requests if isinstance(request.message, UpdateMetadataRequest))
    assert metadata.topic_states[0].partition_states[0].offline_replicas == [2]
    apply_writes(controller, finish(controller.on_replica_states(2, online=[KEY], offline=[])))
    # These brokers have no incarnation, so their logs are compared first.
    apply_writes(controller, report_log_ends(controller, {1: LogEnd(0, 5), 2: LogEnd(0, 5)}))
    assert (state(controller).leader, state(controller).isr) == (2, (2,))


# --- elections ---


def leaderless(controller: ControllerDecisions) -> None:
    """Broker 1 was the only ISR member and failed. Broker 2 is live."""
    apply_writes(controller, finish(controller.on_brokers_changed(brokers(1, 3))))
    apply_writes(controller, finish(controller.on_brokers_changed(brokers(2, 3))))
    assert (state(controller).leader, state(controller).isr) == (-1, (1,))


def test_unclean_election_needs_permission_of_topic(controller: ControllerDecisions) -> None:
    leaderless(controller)
    assert controller.topics_without_leader() == {"orders"}
    assert controller.elect_unclean_leaders({"others"}).writes == {}
    requests = apply_writes(controller, controller.elect_unclean_leaders({"orders"}))
    assert (state(controller).leader, state(controller).isr, state(controller).leader_recovery_state) == (2, (2,), 1)
    (report_log_ends,) = [each.message for each in requests if isinstance(each.message, LeaderAndIsrRequest)]
    assert report_log_ends.topic_states[0].partition_states[0].leader_recovery_state == 1
    assert controller.topics_without_leader() == frozenset()


def test_no_unclean_election_without_live_replica(controller: ControllerDecisions) -> None:
    apply_writes(controller, finish(controller.on_brokers_changed(brokers(3))))
    assert controller.topics_without_leader() == frozenset()


def test_preferred_election(controller: ControllerDecisions) -> None:
    _, refusals = controller.elect_leaders(PREFERRED, [KEY])
    assert isinstance(refusals[KEY], ElectionNotNeededError)
    apply_writes(controller, finish(controller.on_brokers_changed(brokers(2, 3))))
    apply_writes(controller, finish(controller.on_brokers_changed(brokers(1, 2, 3, b1=200))))
    _, refusals = controller.elect_leaders(PREFERRED, None)
    assert isinstance(refusals[KEY], PreferredLeaderNotAvailableError)
    in_sync(controller, 1, 2)
    plan, refusals = controller.elect_leaders(PREFERRED, None)
    assert (plan.writes[KEY].leader, refusals) == (1, {})


def test_unclean_election(controller: ControllerDecisions) -> None:
    _, refusals = controller.elect_leaders(UNCLEAN, [KEY, TopicPartition("none", 0)])
    assert isinstance(refusals[KEY], ElectionNotNeededError)
    assert isinstance(refusals[TopicPartition("none", 0)], UnknownTopicOrPartitionError)
    apply_writes(controller, finish(controller.on_brokers_changed(brokers(3))))
    _, refusals = controller.elect_leaders(UNCLEAN, [KEY])
    assert isinstance(refusals[KEY], EligibleLeadersNotAvailableError)
    apply_writes(controller, finish(controller.on_brokers_changed(brokers(1, 2, 3, b2=200))))
    leaderless(controller)
    plan, refusals = controller.elect_leaders(UNCLEAN, [KEY])
    assert (plan.writes[KEY].leader, plan.writes[KEY].isr, refusals) == (2, (2,), {})
    assert plan.writes[KEY].leader_recovery_state == 1


def out_of_sync() -> ControllerDecisions:
    """Broker 1 led orders-0 as the only ISR member and failed. Brokers 2 and 3 are live."""
    controller = ControllerDecisions(broker_id=4, epoch=5)
    apply_writes(controller, finish(controller.on_elected(brokers(1, 2, 3), topic(1, 2, 3), [])))
    apply_writes(controller, finish(controller.on_brokers_changed(brokers(1))))
    apply_writes(controller, finish(controller.on_brokers_changed(brokers(2, 3))))
    assert (state(controller).leader, state(controller).isr) == (-1, (1,))
    return controller


def test_unclean_election_prefers_longest_log() -> None:
    """The first live replica used to be elected, even with a shorter log."""
    controller = out_of_sync()
    asked = {KEY: LogEndQuery(ID, state(controller).leader_epoch, frozenset({2, 3}))}
    assert (
        controller.unclean_candidates(None) == controller.unclean_candidates([KEY, TopicPartition("none", 0)]) == asked
    )
    controller.record_log_ends(asked, {KEY: {2: LogEnd(0, 5), 3: LogEnd(0, 9)}})
    plan, refusals = controller.elect_leaders(UNCLEAN, None)
    assert (plan.writes[KEY].leader, plan.writes[KEY].isr, refusals) == (3, (3,), {})
    apply_writes(controller, plan)
    assert controller.unclean_candidates(None) == {}


def test_unclean_election_ignores_outdated_log_ends() -> None:
    controller = out_of_sync()
    asked = controller.unclean_candidates(None)
    controller.record_log_ends(asked, {KEY: {2: LogEnd(0, 5), 3: LogEnd(0, 9)}})
    # The broker has restarted since and may have lost records.
    apply_writes(controller, finish(controller.on_brokers_changed(brokers(2, 3, b3=300))))
    assert controller.elect_leaders(UNCLEAN, [KEY])[0].writes[KEY].leader == 2
    stale = {KEY: asked[KEY]._replace(leader_epoch=asked[KEY].leader_epoch - 1)}
    controller.record_log_ends(stale, {KEY: {3: LogEnd(0, 9)}})
    assert controller.elect_leaders(UNCLEAN, [KEY])[0].writes[KEY].leader == 2
    # It also does not count as a reply to the query for a partition that awaits log ends (rule last-replica-standing).
    controller.record_log_ends(asked, {KEY: {2: LogEnd(0, 5), 3: LogEnd(0, 9)}})
    apply_writes(controller, finish(controller.on_brokers_changed(brokers(1, 2, 3, b1=300, b3=300))))
    assert (controller.log_ends.awaiting, controller.unclean_candidates(None)) == ({KEY}, {})
    _, refusals = controller.elect_leaders(UNCLEAN, [KEY])
    assert isinstance(refusals[KEY], EligibleLeadersNotAvailableError)


def test_leaders_are_rebalanced(controller: ControllerDecisions) -> None:
    apply_writes(controller, finish(controller.on_brokers_changed(brokers(2, 3))))
    apply_writes(controller, finish(controller.on_brokers_changed(brokers(1, 2, 3, b1=200))))
    assert controller.rebalance_leaders(10).writes == {}
    in_sync(controller, 1, 2)
    assert controller.rebalance_leaders(10).writes[KEY].leader == 1
    assert controller.rebalance_leaders(100).writes == {}


# --- reassignment ---


def in_sync(controller: ControllerDecisions, *replicas: int) -> list:
    """The leader proposes an ISR, and the controller accepts it."""
    current = state(controller)
    proposal = IsrProposal(current.leader, current.leader_epoch, current.partition_epoch, dict.fromkeys(replicas, -1))
    epoch = controller.image.brokers[current.leader].epoch
    return apply_writes(controller, controller.alter_partition(KEY, proposal, broker_epoch=epoch))


def roles(requests) -> dict[int, bool]:
    """Broker -> is_new, for brokers that get LeaderAndIsr."""
    return {
        request.broker_id: request.message.topic_states[0].partition_states[0].is_new
        for request in requests
        if isinstance(request.message, LeaderAndIsrRequest)
    }


def stopped(requests) -> dict[int, bool]:
    """Broker -> delete, for brokers that get StopReplica."""
    return {
        request.broker_id: request.message.topic_states[0].partition_states[0].delete_partition
        for request in requests
        if isinstance(request.message, StopReplicaRequest)
    }


def test_reassignment_starts_and_completes(controller: ControllerDecisions) -> None:
    plan, refusals = controller.alter_reassignments({KEY: (3, 2)})
    # The assignment is written first, so that the next controller knows the new replicas.
    assert (refusals, plan.starting, plan.ending) == ({}, [KEY], [])
    assert roles(apply_writes(controller, plan)) == {1: False, 2: False, 3: True}
    assert set(controller.reassignments()) == {KEY}
    assert controller.complete_reassignments().writes == {}
    in_sync(controller, 1, 2, 3)
    done = controller.complete_reassignments([KEY])
    assert (done.starting, done.ending) == ([], [KEY])
    requests = apply_writes(controller, done)
    assert (state(controller).replicas, state(controller).isr, state(controller).leader) == ((3, 2), (3, 2), 3)
    assert (roles(requests), stopped(requests)) == ({2: False, 3: False}, {1: True})
    assert controller.reassignments() == {}


def test_replication_factor_is_the_same_before_during_and_after_a_move(controller: ControllerDecisions) -> None:
    def refusal(target: tuple[int, ...] | None) -> Exception | None:
        return controller.alter_reassignments({KEY: target}, keeps_counts=True)[1].get(KEY)

    def check_only_two_replicas_are_accepted() -> None:
        assert refusal((3, 2)) is None
        assert isinstance(refusal((1, 2, 3)), InvalidReplicationFactorError)
        assert isinstance(refusal((2,)), InvalidReplicationFactorError)
        for invalid in ((), (1, 1, 2), (7,)):
            assert isinstance(refusal(invalid), InvalidReplicaAssignmentError)

    check_only_two_replicas_are_accepted()
    apply_writes(controller, controller.alter_reassignments({KEY: (3, 2)})[0])
    check_only_two_replicas_are_accepted()
    assert refusal(None) is None
    in_sync(controller, 1, 2, 3)
    apply_writes(controller, controller.complete_reassignments())
    check_only_two_replicas_are_accepted()


def test_replication_factor_of_a_moving_partition_is_that_of_its_target(controller: ControllerDecisions) -> None:
    apply_writes(controller, controller.alter_reassignments({KEY: (3,)})[0])
    assert not controller.alter_reassignments({KEY: (2,)}, keeps_counts=True)[1]
    _, refusals = controller.alter_reassignments({KEY: (1, 2)}, keeps_counts=True)
    assert isinstance(refusals[KEY], InvalidReplicationFactorError)


def test_cancelled_reassignment_deletes_added_replicas(controller: ControllerDecisions) -> None:
    apply_writes(controller, controller.alter_reassignments({KEY: (3,)})[0])
    plan, refusals = controller.alter_reassignments({KEY: None})
    assert (refusals, plan.ending) == ({}, [KEY])
    requests = apply_writes(controller, plan)
    assert (state(controller).replicas, controller.reassignments()) == ((1, 2), {})
    assert stopped(requests) == {3: True}
    _, refusals = controller.alter_reassignments({KEY: None})
    assert isinstance(refusals[KEY], NoReassignmentInProgressError)


def test_removal_of_replicas_completes_at_once(controller: ControllerDecisions) -> None:
    plan, _ = controller.alter_reassignments({KEY: (2,)})
    assert plan.writes[KEY].leader_epoch == state(controller).leader_epoch + 1
    assert stopped(apply_writes(controller, plan)) == {1: True}
    assert (state(controller).replicas, state(controller).isr, state(controller).leader) == ((2,), (2,), 2)
    assert controller.alter_reassignments({KEY: (2,)})[0].writes == {}


def test_new_controller_continues_reassignment() -> None:
    moving = PartitionImage(
        (3, 2, 1), isr=(1, 2), leader=1, leader_epoch=3, partition_epoch=4, adding_replicas=(3,), removing_replicas=(1,)
    )
    controller = ControllerDecisions(broker_id=1, epoch=5)
    plan = finish(controller.on_elected(brokers(1, 2, 3), {"orders": TopicImage("orders", ID, {0: moving})}, []))
    # The leader gets a new epoch, because it may not know the new replicas yet.
    assert plan.writes[KEY].leader_epoch == 4
    assert roles(apply_writes(controller, plan)) == {1: False, 2: False, 3: True}
    in_sync(controller, 1, 2, 3)
    apply_writes(controller, controller.complete_reassignments())
    assert state(controller).replicas == (3, 2)


def test_deletion_includes_replicas_of_reassignment(controller: ControllerDecisions) -> None:
    apply_writes(controller, controller.alter_reassignments({KEY: (3, 2)})[0])
    assert stopped(finish(controller.delete_topics(["orders"]))) == {1: True, 2: True, 3: True}
    _, refusals = controller.alter_reassignments({KEY: None})
    assert isinstance(refusals[KEY], UnknownTopicOrPartitionError)
    _, refusals = controller.elect_leaders(PREFERRED, [KEY])
    assert isinstance(refusals[KEY], InvalidTopicError)
    assert [controller.on_replicas_deleted(broker, [KEY]) for broker in (1, 2, 3)] == [[], [], ["orders"]]


def test_state_of_another_writer_is_taken_over(controller: ControllerDecisions) -> None:
    theirs = state(controller)._replace(isr=(1,), partition_epoch=9)
    requests = controller.refresh_states({KEY: theirs})
    assert {kind for _, kind in kinds(requests)} == {UpdateMetadataRequest}
    assert state(controller) == theirs
    controller.image = controller.image._replace(brokers=brokers(2, 3))
    assert finish(controller.decide_again({KEY})).writes[KEY].leader == -1


def test_refresh_skips_partitions_without_state(controller: ControllerDecisions) -> None:
    """The partition used to count as known, so a changed assignment was not noticed."""
    unmade = PartitionImage((1, 2), isr=(), leader=-1, leader_epoch=-1, partition_epoch=-1)
    controller.refresh_states({TopicPartition("orders", 1): unmade})
    assert list(controller.image.topics["orders"].partitions) == [0]


def test_new_controller_detects_brokers_that_restarted_unnoticed() -> None:
    """The previous controller stopped while the leader restarted. Without this, the leader would continue in its epoch
    without some acknowledged records (found by the simulator)."""
    state = PartitionImage((3, 1, 2), isr=(3, 1, 2), leader=3, leader_epoch=4, partition_epoch=7, mzxid=200)
    topics = {"orders": TopicImage("orders", ID, {0: state})}
    controller = ControllerDecisions(broker_id=1, epoch=2)
    plan = finish(controller.on_elected(brokers(1, 2, 3, b3=201), topics, []))
    after = plan.writes[KEY]
    assert (after.leader, after.isr, after.leader_epoch) == (1, (1, 2), 5)
    # A broker that was registered when the state was written stays. The only ISR member leads again, in a new epoch.
    assert not finish(ControllerDecisions(broker_id=1, epoch=2).on_elected(brokers(1, 2, 3, b3=199), topics, [])).writes
    # The only ISR member is compared with the live replicas first (rule last-replica-standing).
    alone = {"orders": TopicImage("orders", ID, {0: state._replace(isr=(3,))})}
    controller = ControllerDecisions(broker_id=1, epoch=2)
    assert finish(controller.on_elected(brokers(1, 2, 3, b3=201), alone, [])).writes[KEY].leader == -1
    assert controller.log_ends.awaiting == {KEY}


# --- the last ISR member (rule last-replica-standing) ---


def test_returning_last_isr_member_is_compared_with_live_replicas(controller: ControllerDecisions) -> None:
    leaderless(controller)
    apply_writes(controller, finish(controller.on_brokers_changed(brokers(1, 2, 3, b1=200))))
    # There is no leader yet, and no unclean election either.
    assert (state(controller).leader, controller.topics_without_leader()) == (-1, frozenset())
    assert controller.log_end_queries() == {KEY: LogEndQuery(ID, state(controller).leader_epoch, frozenset({1, 2}))}
    # An unrelated event arrives before the replies.
    apply_writes(controller, finish(controller.on_brokers_changed(brokers(1, 2, b1=200))))
    assert state(controller).leader == -1
    plan = report_log_ends(controller, {1: LogEnd(0, 5), 2: LogEnd(0, 9)})
    apply_writes(controller, plan)
    assert (state(controller).leader, state(controller).isr, controller.log_ends.awaiting) == (2, (2,), set())


LIVES = {1: "a", 2: "b", 3: "c"}


def report_log_ends(controller: ControllerDecisions, ends: dict[int, LogEnd], min_isr: int = 2) -> Plan:
    """Reports the current log ends of all live replicas."""
    return controller.elect_by_log_end(controller.log_end_queries(), {KEY: ends}, min_isr={"orders": min_isr})


def last_isr_member_failed() -> ControllerDecisions:
    """Broker 1 led orders-0 as the only ISR member and failed. Broker 2 is live, broker 3 is not."""
    controller = ControllerDecisions(broker_id=2, epoch=5)
    apply_writes(controller, finish(controller.on_elected(brokers(1, 2, 3, lives=LIVES), topic(1, 2, 3), [])))
    apply_writes(controller, finish(controller.on_brokers_changed(brokers(1, lives=LIVES))))
    apply_writes(controller, finish(controller.on_brokers_changed({})))
    apply_writes(controller, finish(controller.on_brokers_changed(brokers(2, lives=LIVES))))
    assert (state(controller).leader, state(controller).isr) == (-1, (1,))
    return controller


def test_intact_last_isr_member_leads_at_once() -> None:
    controller = last_isr_member_failed()
    apply_writes(controller, finish(controller.on_brokers_changed(brokers(1, 2, b1=200, lives=LIVES))))
    assert (state(controller).leader, state(controller).isr, controller.log_ends.awaiting) == (1, (1,), set())


def test_suspect_last_isr_member_waits_for_all_replicas() -> None:
    controller = last_isr_member_failed()
    crashed = LIVES | {1: "x"}
    apply_writes(controller, finish(controller.on_brokers_changed(brokers(1, 2, b1=200, lives=crashed))))
    known = {1: LogEnd(0, 5), 2: LogEnd(0, 3)}
    apply_writes(controller, report_log_ends(controller, known))
    assert (state(controller).leader, controller.log_ends.awaiting, controller.has_silent_replicas()) == (
        -1,
        {KEY},
        False,
    )
    # Neither a preferred election nor a new controller ends the wait.
    _, refusals = controller.elect_leaders(PREFERRED, [KEY])
    assert isinstance(refusals[KEY], PreferredLeaderNotAvailableError)
    assert not controller.rebalance_leaders(0).writes
    following = ControllerDecisions(broker_id=2, epoch=6)
    assert not finish(following.on_elected(brokers(1, 2, b1=200, lives=crashed), controller.image.topics, [])).writes
    assert following.log_ends.awaiting == {KEY}
    # Broker 3 returns, replies and has the longest log.
    apply_writes(controller, finish(controller.on_brokers_changed(brokers(1, 2, 3, b1=200, lives=crashed))))
    assert (state(controller).leader, controller.has_silent_replicas()) == (-1, True)
    plan = report_log_ends(controller, known | {3: LogEnd(0, 9)})
    apply_writes(controller, plan)
    assert (state(controller).leader, state(controller).isr, controller.log_ends.awaiting) == (3, (3,), set())
    assert state(controller).incarnations == LIVES


def suspect_isr_member_back() -> ControllerDecisions:
    """As `last_isr_member_failed`, and broker 1 has returned after a crash of its machine."""
    controller = last_isr_member_failed()
    apply_writes(controller, finish(controller.on_brokers_changed(brokers(1, 2, b1=200, lives=LIVES | {1: "x"}))))
    return controller


def test_wait_includes_replica_that_shuts_down_after_its_reply() -> None:
    """A replica requested its shutdown between its reply and the decision. It had the longest log, and another one was
    elected."""
    controller = suspect_isr_member_back()
    apply_writes(controller, finish(controller.on_brokers_changed(brokers(1, 2, 3, b1=200, lives=LIVES | {1: "x"}))))
    apply_writes(controller, finish(controller.controlled_shutdown(3, 103)))
    assert not report_log_ends(controller, {1: LogEnd(0, 5), 2: LogEnd(0, 3), 3: LogEnd(0, 9)}).writes
    assert controller.log_ends.awaiting == {KEY}


def test_replies_to_outdated_query_are_ignored() -> None:
    controller = suspect_isr_member_back()
    asked = controller.log_end_queries()
    ends = {KEY: {1: LogEnd(0, 5), 2: LogEnd(0, 3)}}
    # Broker 3 returned after the query.
    apply_writes(controller, finish(controller.on_brokers_changed(brokers(1, 2, 3, b1=200, lives=LIVES | {1: "x"}))))
    assert not controller.elect_by_log_end(asked, ends, min_isr={"orders": 1}).writes
    # The query was about another partition.
    assert not controller.elect_by_log_end({}, ends, min_isr={"orders": 1}).writes
    assert controller.has_silent_replicas()


def test_unclean_election_needs_first_log_ends() -> None:
    controller = suspect_isr_member_back()
    _, refusals = controller.elect_leaders(UNCLEAN, [KEY])
    assert isinstance(refusals[KEY], EligibleLeadersNotAvailableError)


def test_log_end_of_earlier_registration_is_ignored() -> None:
    controller = suspect_isr_member_back()
    report_log_ends(controller, {1: LogEnd(0, 5), 2: LogEnd(0, 7)})
    again = brokers(1, 2, b1=200, b2=300, lives=LIVES | {1: "x", 2: "y"})
    apply_writes(controller, finish(controller.on_brokers_changed(again)))
    assert controller.has_silent_replicas()
    plan, refusals = controller.elect_leaders(UNCLEAN, [KEY])
    assert not plan.writes
    assert "brokers [2] are live, but have not reported their log" in str(refusals[KEY])


def test_isr_member_cannot_be_removed_while_log_ends_are_awaited() -> None:
    state = PartitionImage(
        (1, 2, 4), isr=(1, 4), leader=-1, leader_epoch=4, partition_epoch=7, adding_replicas=(4,),
        incarnations={1: "a", 4: "d"},
    )  # fmt: skip
    controller = ControllerDecisions(broker_id=2, epoch=9)
    topics = {"orders": TopicImage("orders", ID, {0: state})}
    apply_writes(controller, finish(controller.on_elected(brokers(1, 2, lives={1: "x", 2: "b"}), topics, [])))
    assert controller.log_ends.awaiting == {KEY}
    _, refusals = controller.alter_reassignments({KEY: None})
    assert isinstance(refusals[KEY], InvalidReplicaAssignmentError)


def test_automatic_unclean_election_waits_for_log_ends() -> None:
    controller = last_isr_member_failed()
    apply_writes(controller, finish(controller.on_brokers_changed(brokers(1, 2, b1=200, lives=LIVES | {1: "x"}))))
    assert not controller.elect_unclean_leaders({"orders"}).writes
    plan = report_log_ends(controller, {1: LogEnd(0, 5), 2: LogEnd(0, 7)}, min_isr=0)
    assert plan.writes[KEY].leader == 2


def test_removed_topic_awaits_no_log_ends() -> None:
    controller = last_isr_member_failed()
    apply_writes(controller, finish(controller.on_brokers_changed(brokers(1, 2, b1=200, lives=LIVES | {1: "x"}))))
    controller.on_topics_removed(["orders"])
    assert controller.log_ends.awaiting == set()


def test_unclean_election_ends_wait_with_longest_known_log() -> None:
    controller = last_isr_member_failed()
    apply_writes(controller, finish(controller.on_brokers_changed(brokers(1, 2, b1=200, lives=LIVES | {1: "x"}))))
    known = {1: LogEnd(0, 5), 2: LogEnd(0, 7)}
    apply_writes(controller, report_log_ends(controller, known))
    plan, _ = controller.elect_leaders(UNCLEAN, [KEY])
    assert (plan.writes[KEY].leader, plan.writes[KEY].isr) == (2, (2,))


def test_suspect_follower_leaves_isr() -> None:
    """The state was written after the follower's return, by a controller that did not know about it yet."""
    state = PartitionImage(
        (1, 2), isr=(1, 2), leader=1, leader_epoch=4, partition_epoch=7, mzxid=900, incarnations={1: "a", 2: "b"}
    )
    topics = {"orders": TopicImage("orders", ID, {0: state})}
    found = finish(
        ControllerDecisions(broker_id=1, epoch=9).on_elected(brokers(1, 2, lives={1: "a", 2: "x"}), topics, [])
    )
    assert (found.writes[KEY].leader, found.writes[KEY].isr) == (1, (1,))
    assert not finish(
        ControllerDecisions(broker_id=1, epoch=9).on_elected(brokers(1, 2, lives={1: "a", 2: "b"}), topics, [])
    ).writes


def test_new_controller_compares_logs_of_leaderless_partitions() -> None:
    lost = PartitionImage((1, 2), isr=(1,), leader=-1, leader_epoch=3, partition_epoch=4)
    controller = ControllerDecisions(broker_id=2, epoch=5)
    apply_writes(
        controller, finish(controller.on_elected(brokers(1, 2), {"orders": TopicImage("orders", ID, {0: lost})}, []))
    )
    assert state(controller).leader == -1
    # An ISR member that does not respond never leads.
    for _ in range(2 * MAX_UNANSWERED_QUERIES):
        assert not report_log_ends(controller, {2: LogEnd(2, 5)}).writes
        assert controller.has_silent_replicas()
    apply_writes(controller, report_log_ends(controller, {1: LogEnd(2, 5), 2: LogEnd(2, 5)}))
    assert (state(controller).leader, state(controller).isr) == (1, (1,))


@pytest.mark.parametrize("lives", [LIVES, {}], ids=["kstore", "Kafka"])
@pytest.mark.parametrize("first", [1, 2], ids=["in the ISR", "outside the ISR"])
def test_restored_partition_waits_for_all_replicas(lives: dict[int, str], first: int) -> None:
    backup = PartitionImage((1, 2), isr=(1,), leader=1, leader_epoch=3, partition_epoch=5)
    topics = {"orders": TopicImage("orders", ID, {0: restored_state(backup, now_ms=0)})}
    controller = ControllerDecisions(broker_id=3, epoch=5)
    assert not finish(controller.on_elected(brokers(first, 3, lives=lives), topics, [])).writes
    assert not controller.elect_unclean_leaders({"orders"}).writes
    ends = {1: LogEnd(3, 5), 2: LogEnd(8, 9)}
    assert not controller.elect_by_log_end(controller.log_end_queries(), {KEY: ends}, min_isr={"orders": 0}).writes
    assert not finish(controller.on_brokers_changed(brokers(1, 2, 3, lives=lives))).writes
    plan = controller.elect_by_log_end(controller.log_end_queries(), {KEY: ends}, min_isr={"orders": 0})
    assert (plan.writes[KEY].leader, plan.writes[KEY].isr) == (2, (2,))
