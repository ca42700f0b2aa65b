"""Moves on four brokers with a real ZooKeeper, and under a real KRaft controller.

`KSTORE_MOVE_SEEDS=100:200` runs the seeds from 100 to 199. All seeds of a back end share one cluster.
"""

import os
from contextlib import closing

import pytest

from kstore.cli.moves import cluster_state, waiting
from tests.cli.moves.seeded_operator import Operator
from tests.judge.home import KAFKA_4
from tests.judge.kafka import ZooKeeper
from tests.judge.kraft import Quorum
from tests.kraft import kraft_brokers
from tests.marks import amount
from tests.zk import zk_brokers

pytestmark = [pytest.mark.extended, pytest.mark.kafka, pytest.mark.timeout(600)]

SEEDS = range(*map(int, os.environ.get("KSTORE_MOVE_SEEDS", f"0:{amount(3, long=30)}").split(":")))
STEPS = 12
SESSION_MS = "6000"
SETTINGS = {
    "auto.create.topics.enable": "false",
    "controlled.shutdown.max.retries": "1",
    "min.insync.replicas": "2",
    "offsets.topic.num.partitions": "1",
    "offsets.topic.replication.factor": "3",
    "replica.fetch.max.bytes": "4000",
    "replica.fetch.wait.max.ms": "100",
}


@pytest.fixture(scope="module", params=["zookeeper", "kraft"])
def backend(request):
    return request.param


@pytest.fixture(scope="module")
def brokers(backend, tmp_path_factory):
    directory = tmp_path_factory.mktemp(backend)
    if backend == "kraft":
        session, member = {"broker.session.timeout.ms": SESSION_MS}, kraft_brokers.kstore_member
        voters = Quorum(KAFKA_4, directory / "controllers", size=1, overrides=session)
    else:
        session, member = {"zookeeper.session.timeout.ms": SESSION_MS}, zk_brokers.kstore_member
        voters = ZooKeeper(directory / "zookeeper")
    with voters:
        members = {number: member(directory, number, voters, SETTINGS | session) for number in (1, 2, 3, 4)}
        with kraft_brokers.running(*members.values()):
            yield members
        assert not [number for number, each in members.items() if "Traceback" in each.log_text()]


@pytest.fixture(autouse=True)
def short_delays(monkeypatch):
    """These controllers refuse a plan from outdated metadata, so the commands need not wait for fresh metadata."""
    monkeypatch.setattr(cluster_state, "METADATA_DELAY_S", 0.05)
    monkeypatch.setattr(cluster_state, "DELAY_WHILE_MOVING_S", 0.05)
    monkeypatch.setattr(waiting, "POLL_S", 0.05)


@pytest.mark.parametrize("seed", SEEDS)
def test_topics_keep_their_replicas_and_records_and_no_throttle_is_left(kstore, brokers, seed):
    with closing(Operator(kstore, brokers, seed)) as operator:
        try:
            operator.work(STEPS)
            operator.finish()
            operator.check()
        except Exception as error:
            error.add_note("\n".join(operator.history))
            raise


@pytest.fixture
def ask(kstore, brokers):
    return lambda line: kstore(*line.split(), "-b", brokers[1].bootstrap, "--timeout", 60)


def test_redirect_keeps_the_copy_that_stands_in_for_a_stopped_replica(ask, brokers):
    zk_brokers.create_topic(brokers.values(), "needed", [[1, 2]])
    ledger = zk_brokers.Ledger(brokers.values(), "needed", **{"batch.size": 100_000})
    ledger.produce(20, size=100_000)
    ledger.flush()
    assert ask("topics reassign needed --replicas 1,3,4 --execute --throttle 1kB").status == 0
    for broker, side in ((1, "leader"), (3, "follower")):
        assert ask(f"cluster config {broker} --set {side}.replication.throttled.rate=1000000000").status == 0
    brokers[2].stop()
    try:
        zk_brokers.wait_for_isr([brokers[1]], "needed", {1, 3})
        ran = ask("topics reassign needed --replicas 1,4 --execute")
        assert (ran.status, "would discard an in-sync replica" in ran.err) == (1, True), ran
        assert sorted(ask("topics reassign needed --list --json").rows[0]["isr"]) == [1, 3]
    finally:
        brokers[2].start()
    zk_brokers.wait_for_isr([brokers[1]], "needed", {1, 2, 3})
    assert ask("topics reassign needed --replicas 1,4 --execute --wait 120 --throttle 1GB").status == 0
    assert ask("topics delete needed").status == 0


def test_drain_redirects_moves_to_a_lost_broker_and_new_topics_avoid_it(ask, brokers, backend):
    zk_brokers.create_topic(brokers.values(), "orders", [[1, 2, 3]])
    ledger = zk_brokers.Ledger(brokers.values(), "orders")
    ledger.produce(50, size=100_000)
    ledger.flush()
    assert ask("topics reassign orders --replicas 1,2,4 --execute --throttle 1kB").status == 0
    brokers[4].stop()
    try:
        zk_brokers.eventually(lambda: ask("topics reassign --list").out, wanted=lambda text: "4 is down" in text)
        ran = ask("cluster drain 4 --execute --wait 120 --throttle 1GB")
        assert (ran.status, "unregistered" in ran.out) == (0, backend == "kraft"), ran
        assert ask("topics create wide --replicas 4").status == 1
    finally:
        brokers[4].start()
    zk_brokers.eventually(lambda: ask("cluster drain 4 --execute").out, wanted=lambda text: "can be stopped" in text)
    if backend == "kraft":
        brokers[4].stop()
        zk_brokers.eventually(lambda: ask("cluster drain 4 --execute").out, wanted=lambda text: "unregistered" in text)
        brokers[4].start()
    assert ask("topics delete orders").status == 0
