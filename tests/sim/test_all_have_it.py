"""Rule all-have-it in virtual time: the metric, the end of a wait, and a broker without its controller."""

from collections.abc import Callable

from kstore.server.metrics.replication_metrics import replication_metrics
from tests.fix_metrics import families
from tests.sim.broker import SimBroker
from tests.sim.plan import Event
from tests.sim.year.cluster import TABLE, AgingCluster


def run(story: Callable[[AgingCluster], None]) -> None:
    outcome = AgingCluster(1, story).run()
    assert outcome.violation is None, "\n".join(outcome.story)


def held_for(broker: SimBroker) -> set[str]:
    assert broker.app is not None
    metrics = families(replication_metrics(broker.app.context))
    (family,) = (each for each in metrics if each.name.endswith("held_partitions"))
    return {sample.labels["broker"] for sample in family.samples if sample.value}


def is_confirmed(cluster: AgingCluster, broker: SimBroker, offset: int) -> bool | None:
    partition = broker.partition(TABLE)
    assert broker.app is not None
    assert partition is not None
    question = broker.app.logs.cleaner.confirmations.ask(partition.log, offset)
    cluster.until(lambda: question.is_confirmed is not None, "the answer")
    return question.is_confirmed


def write(cluster: AgingCluster) -> int:
    cluster.do(cluster.writer.write(1, tombstones=0))
    cluster.settle()
    return max(cluster.models[TABLE].records) + 1


def test_replicas_confirm_records_only_after_a_flush() -> None:
    def story(cluster: AgingCluster) -> None:
        end_offset, broker = write(cluster), cluster.follower()
        assert not is_confirmed(cluster, broker, end_offset)
        cluster.age(0)
        assert is_confirmed(cluster, broker, end_offset)
        assert not is_confirmed(cluster, broker, end_offset + 1)

    run(story)


def test_metric_names_a_dead_broker_until_its_replica_is_reassigned() -> None:
    def story(cluster: AgingCluster) -> None:
        write(cluster)
        cluster.take_down(dead := cluster.follower())
        assert not is_confirmed(cluster, cluster.leader(), 0)
        assert held_for(cluster.leader()) == {str(dead.id)}
        cluster.admin.reassign(TABLE, [each.id for each in cluster.replicas() if each is not dead])
        cluster.until(lambda: dead not in cluster.replicas(), "the reassignment")
        cluster.age(0)
        assert is_confirmed(cluster, cluster.leader(), 0)
        assert held_for(cluster.leader()) == set()

    run(story)


def test_silence_counts_as_a_no() -> None:
    def story(cluster: AgingCluster) -> None:
        write(cluster)
        cluster.follower().pause()
        assert not is_confirmed(cluster, cluster.leader(), 0)

    run(story)


def test_broker_without_zookeeper_confirms_nothing() -> None:
    def story(cluster: AgingCluster) -> None:
        write(cluster)
        broker = cluster.leader()
        assert is_confirmed(cluster, broker, 0)
        cluster.faults.apply(Event(cluster.loop.now, "zookeeper away", broker.name, 30))
        cluster.age(0, 0)
        assert not is_confirmed(cluster, broker, 0)

    run(story)


def test_replicas_that_always_lag_confirm_a_part() -> None:
    def story(cluster: AgingCluster) -> None:
        end_offset, broker = write(cluster), cluster.leader()
        assert not is_confirmed(cluster, broker, end_offset)
        cluster.age(0)
        assert broker.app is not None
        question = broker.app.logs.cleaner.confirmations.ask(broker.app.logs.logs[TABLE], write(cluster))
        cluster.until(lambda: question.is_confirmed is not None, "the answer")
        assert (question.is_confirmed, question.offset) == (True, end_offset)

    run(story)
