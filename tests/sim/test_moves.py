"""A move is not a failure (rules added-replica, copy-throttle and leftover-log)."""

import pytest

from kstore.protocol.messages.leader_and_isr import LeaderAndIsrRequest
from tests.sim.plan import Event
from tests.sim.scripted import ALARMS, KEY, OLD, Cluster, run


@pytest.mark.parametrize(("original", "target"), [([2], [4]), ([2], [2, 4]), ([2], [4, 3, 2]), ([2, 3], [4, 3])])
def test_move_stops_no_writes_and_raises_no_alarm(original: list[int], target: list[int]) -> None:
    def story(cluster: Cluster) -> None:
        cluster.begin_slow_move(original, target)
        cluster.expect_writes()
        assert cluster.alarms() == set()
        cluster.mend()

    run(story)


def test_failed_original_replica_still_stops_writes_and_raises_the_alarm() -> None:
    def story(cluster: Cluster) -> None:
        cluster.begin_slow_move([2, 3], [2, 4])
        cluster.kill(3)
        cluster.wait(10)
        assert cluster.alarms() == set(ALARMS[:2])
        cluster.mend()

    run(story)


def test_added_replica_commits_nothing_alone() -> None:
    def story(cluster: Cluster) -> None:
        cluster.begin_slow_move([2], [3, 4])
        cluster.kill(2)
        cluster.until(lambda: cluster.leads("b3", KEY))
        cluster.wait(15)
        cluster.mend()

    run(story)


def test_writes_continue_when_an_added_replica_falls_behind_again() -> None:
    def story(cluster: Cluster) -> None:
        cluster.begin_slow_move([2], [3, 4])
        cluster.network.cut("b3", "b2")
        cluster.until(lambda: cluster.isr == {2})
        cluster.expect_writes()
        cluster.network.mend("b3", "b2")
        cluster.mend()

    run(story)


def test_election_waits_for_an_added_replica_that_has_the_second_copy() -> None:
    def story(cluster: Cluster) -> None:
        cluster.begin_slow_move([2], [3, 4])
        cluster.expect_writes()
        cluster.is_quiet = True
        cluster.until(lambda: cluster.producers[0].is_done)
        cluster.kill(3)
        cluster.until(lambda: cluster.isr == {2})
        cluster.judge.in_debt.add("b2")
        cluster.broker("b2").lose_power()
        cluster.disks.wipe("b2")
        cluster.judge.forget_ends("b2")
        cluster.mend()
        cluster.start(2)
        cluster.wait(30)
        assert cluster.judge.states[KEY].leader < 0

    run(story)


@pytest.mark.parametrize("side", ["leader", "follower"])
def test_throttle_holds_back_the_copy_but_no_restarted_follower(side: str) -> None:
    def story(cluster: Cluster) -> None:
        cluster.create(KEY, [1, 2, 3], {f"{side}.replication.throttled.replicas": "*"})
        cluster.produce()
        for broker in cluster.brokers:
            assert broker.app.context.replicas.quotas.leader.measured(broker.app.clock.monotonic_ms()) == 0
        cluster.admin.reassign(KEY, [1, 2, 4])
        cluster.kill(2)
        cluster.expect_writes()
        cluster.start(2)
        cluster.until(lambda: 2 in cluster.isr)
        assert 4 not in cluster.isr
        cluster.admin.reassign(KEY, None)

    run(story, {f"{side}.replication.throttled.rate": "1", "replica.fetch.max.bytes": "100"})


def drain_stopped_broker(cluster: Cluster) -> None:
    cluster.create(KEY, [1, 2])
    cluster.create(OLD, [2, 4])
    cluster.kill(4)
    cluster.move(OLD, [2, 3])


@pytest.mark.parametrize("is_created_again", [False, True])
def test_drained_broker_sets_the_logs_of_deleted_topics_aside(is_created_again: bool) -> None:
    def story(cluster: Cluster) -> None:
        drain_stopped_broker(cluster)
        cluster.delete(OLD)
        if is_created_again:
            cluster.create(OLD, [2, 3])
        cluster.start(4)
        assert cluster.old_directories() == ["stray"]

    run(story)


@pytest.mark.parametrize("first_replicas", [[2, 3], [4, 2]])
@pytest.mark.parametrize("absence", ["kill", "pause"])
def test_log_of_an_earlier_topic_makes_way_for_a_new_replica(absence: str, first_replicas: list[int]) -> None:
    def story(cluster: Cluster) -> None:
        cluster.create(KEY, [1, 4])
        cluster.create(OLD, [2, 4])
        cluster.faults.apply(Event(cluster.loop.now, absence, "b4", 15))
        cluster.until(lambda: cluster.isr == {1})
        cluster.move(OLD, [2, 3])
        cluster.delete(OLD)
        cluster.until(lambda: cluster.isr == {1, 4})
        assert cluster.old_directories() == ["0"], "ZooKeeper may be older than the logs of a broker that is in use"
        cluster.create(OLD, first_replicas)
        cluster.move(OLD, [4, 2])
        assert cluster.old_directories() == ["0", "stray"]

    run(story)


def test_leftover_log_is_deleted_with_its_topic() -> None:
    def story(cluster: Cluster) -> None:
        drain_stopped_broker(cluster)
        cluster.start(4)
        assert cluster.old_directories() == ["0"]
        cluster.delete(OLD)
        cluster.until(lambda: cluster.old_directories() == [])

    run(story)


def test_delayed_request_for_an_earlier_topic_leaves_the_log_alone() -> None:
    def story(cluster: Cluster) -> None:
        cluster.create(OLD, [4])
        state = LeaderAndIsrRequest.LeaderAndIsrPartitionState(leader=4, isr=[4], replicas=[4], is_new=True)
        topic = LeaderAndIsrRequest.LeaderAndIsrTopicState(
            topic_name=OLD.topic, topic_id=b"e" * 16, partition_states=[state]
        )
        (response,) = cluster.ask(
            ["b4"], LeaderAndIsrRequest(controller_epoch=1, broker_epoch=-1, topic_states=[topic]), 7
        )
        assert response.topics[0].partition_errors[0].error_code
        assert cluster.old_directories() == ["0"]

    run(story)
