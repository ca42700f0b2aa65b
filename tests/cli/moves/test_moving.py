"""`kstore cluster rebalance` and `drain` on brokers in this process. tests/chaos/test_moving.py has load and faults."""

from collections import Counter

import pytest
from confluent_kafka.admin import AdminClient, NewTopic

from kstore.cli.clients.pool import Pool
from kstore.cli.clients.survey import Survey
from kstore.cli.commands.cluster import moving
from kstore.cli.moves import cluster_state, waiting
from kstore.cli.moves.throttle import throttled_topics
from kstore.server.backends.zookeeper.cluster_member import ClusterMember
from kstore.testing import EphemeralCluster
from tests.chaos.cluster import eventually
from tests.cli.run import commit
from tests.judge.java import free_port
from tests.server.access.scene import acl, create_acls, settings

pytestmark = pytest.mark.extended

EXECUTE = ("--execute", "--wait", 60)


@pytest.fixture
def cluster(kstore, monkeypatch):
    """Four brokers. Broker 4 has no replicas yet, like one that was just added."""
    monkeypatch.setattr(cluster_state, "DELAY_WHILE_MOVING_S", cluster_state.METADATA_DELAY_S)
    with EphemeralCluster(4) as started:
        started.faults.stop_broker(4)
        started.create_topic("orders", partitions=8, replicas=3)
        started.create_topic("single", partitions=4, replicas=1, min_insync_replicas=1)
        started.fill("orders", [b"x" * 1000] * 80)
        commit(started.bootstrap_servers, "billing", "orders", {0: 1})
        started.faults.start_broker(4)
        yield started


@pytest.fixture
def ask(kstore, cluster):
    return lambda *arguments: kstore(*arguments, "-b", cluster.bootstrap_servers)


def survey_of(cluster) -> Survey:
    with Pool(cluster.bootstrap_servers, 30) as pool:
        return Survey(pool)


def replicas_of(cluster, topic: str) -> Counter:
    return Counter(broker for each in survey_of(cluster).topics[topic] for broker in each.replicas)


def test_rebalance_shows_its_plan_carries_it_out_and_then_has_nothing_to_do(ask, cluster):
    shown = ask("cluster", "rebalance")
    assert (shown.status, "TO COPY" in shown.out, "add --execute" in shown.err) == (0, True, True)
    rows = ask("cluster", "rebalance", "--json").rows
    assert sum(row["bytes"] for row in rows if row["topic"] == "orders") > 6 * 5000
    assert replicas_of(cluster, "orders")[4] == 0

    done = ask("cluster", "rebalance", *EXECUTE)
    assert (done.status, done.out.splitlines()[-1]) == (0, "replicas and leaders are spread evenly"), done.err
    assert ("done: " in done.err, "\r" in done.err) == (True, False)
    survey = survey_of(cluster)
    assert replicas_of(cluster, "orders") == dict.fromkeys((1, 2, 3, 4), 6)
    assert Counter(each.leader for each in survey.topics["orders"]) == dict.fromkeys((1, 2, 3, 4), 2)
    assert all(each.leader == each.replicas[0] for each in survey.partitions.values())
    assert ask("cluster", "rebalance", *EXECUTE).out.startswith("nothing to do")


def test_drain_moves_the_internal_topics_too(ask, cluster):
    assert "can be stopped" not in ask("cluster", "drain", 2).out
    done = ask("cluster", "drain", 2, *EXECUTE)
    assert (done.status, done.out.splitlines()[-1]) == (0, "broker 2 has no replicas, and can be stopped"), done.err
    assert "__consumer_offsets" in done.out
    cluster.faults.stop_broker(2)
    assert ask("cluster", "status", "--wait", 30).status == 0
    assert (len(cluster.read("orders")), cluster.committed_offsets("billing")) == (80, {("orders", 0): 1})

    refused = ask("cluster", "drain", 3, *EXECUTE)
    assert (refused.status, refused.out) == (1, "")
    assert "too few brokers would remain (brokers 1, 4) for __consumer_offsets (3 replicas), orders (3" in refused.err
    assert ask("topics", "reassign", "--list", "--json").rows == []


def test_lost_broker_is_drained_except_for_its_sole_replicas(ask, cluster):
    lost = next(broker for broker in (2, 3) if broker != cluster.controller)
    cluster.faults.stop_broker(lost)
    assert f"run `kstore cluster drain {lost}` if it is lost" in ask("cluster", "rebalance", *EXECUTE).err
    refused = ask("cluster", "drain", lost, *EXECUTE)
    assert (refused.status, "without a leader cannot be copied: single-" in refused.err) == (1, True)
    assert replicas_of(cluster, "orders") == dict.fromkeys({1, 2, 3, 4} - {lost}, 8)

    # The deletion waits for the lost broker.
    assert ask("topics", "delete", "single").status == 0
    words = f"its deletion waits for broker {lost}"
    status = ask("cluster", "status")
    assert (status.status, "Deletion waits: single" in status.out, words in status.out) == (0, True, True)
    assert words in ask("topics", "create", "single").err
    cluster.faults.start_broker(lost)
    eventually(lambda: ask("topics", "create", "single").status, wanted=lambda status: status == 0)


@pytest.mark.parametrize("command", [("rebalance",), ("drain", 2)], ids=lambda each: each[0])
def test_same_command_continues_after_ctrl_c_and_removes_its_throttle(ask, cluster, monkeypatch, command):
    def interrupt(*_):
        raise KeyboardInterrupt

    def fetch_all_but_orders(member, key, leader_id):
        if (member._context.node_id, key.topic) != (4, "orders"):
            start_fetching(member, key, leader_id)

    start_fetching = ClusterMember.start_fetching
    monkeypatch.setattr(ClusterMember, "start_fetching", fetch_all_but_orders)
    with monkeypatch.context() as patch:
        patch.setattr(waiting._Meter, "show", interrupt)
        assert "Run the same command again" in ask("cluster", *command, *EXECUTE, "--throttle", "10MB").err
    eventually(
        lambda: {row["topic"] for row in ask("topics", "reassign", "--list", "--json").rows},
        wanted=lambda topics: topics == {"orders"},
    )
    late = ask("cluster", *command, "--execute", "--wait", 0, "--json")
    assert (late.status, late.rows, "moves in progress" in late.err) == (1, [], True)
    assert "Brokers that are not in sync: 4" in late.err

    monkeypatch.setattr(ClusterMember, "start_fetching", start_fetching)
    cluster.faults.stop_broker(4)
    cluster.faults.start_broker(4)
    if command[0] == "drain":  # Its next run then finds no replica on the broker.
        eventually(lambda: ask("topics", "reassign", "--list", "--json").rows, wanted=lambda rows: not rows)
    assert ask("cluster", *command, *EXECUTE, "--throttle", "10MB").status == 0
    assert replicas_of(cluster, "orders").total() == 24
    with Pool(cluster.bootstrap_servers, 30) as pool:
        assert throttled_topics(pool) == set()
    assert "throttled" not in ask("cluster", "config").out


@pytest.mark.parametrize(
    ("command", "counts"), [(("drain", 2), {1: 4, 3: 4, 4: 4}), (("rebalance",), dict.fromkeys((1, 2, 3, 4), 3))]
)
def test_topic_that_is_created_meanwhile_is_moved_too(ask, cluster, monkeypatch, command, counts):
    def create_and_wait(*arguments):
        if "late" not in survey_of(cluster).topics:
            admin = AdminClient({"bootstrap.servers": cluster.bootstrap_servers})
            admin.create_topics([NewTopic("late", 4, replica_assignment=[[1, 2, 3]] * 4)])["late"].result(60)
        waiting.wait_for_moves(*arguments)

    monkeypatch.setattr(moving, "wait_for_moves", create_and_wait)
    assert ask("cluster", *command, *EXECUTE).status == 0
    assert replicas_of(cluster, "late") == counts


def test_drain_takes_several_brokers_and_refuses_an_unknown_one(ask, cluster):
    refused = ask("cluster", "drain", 44, *EXECUTE)
    assert (refused.status, "no live broker 44" in refused.err) == (1, True)
    assert "too few brokers would remain (brokers 1, 3)" in ask("cluster", "drain", 2, 4).err


def test_drain_without_a_time_limit_exits_when_the_broker_is_empty(ask, cluster):
    done = ask("cluster", "drain", 2, "--execute")
    assert (done.status, done.out.splitlines()[-1]) == (0, "broker 2 has no replicas, and can be stopped"), done.err
    assert 2 not in replicas_of(cluster, "orders")


def test_target_that_is_lost_during_a_move_is_drained(ask, cluster, monkeypatch):
    def fetch_unless_target(member, key, leader_id):
        if member._context.node_id != 4:
            start_fetching(member, key, leader_id)

    start_fetching = ClusterMember.start_fetching
    monkeypatch.setattr(ClusterMember, "start_fetching", fetch_unless_target)
    assert ask("cluster", "drain", 2, "--execute", "--wait", 0).status == 1
    cluster.faults.stop_broker(4)
    done = ask("cluster", "drain", 4, *EXECUTE)
    assert (done.status, done.out.splitlines()[-1]) == (0, "broker 4 has no replicas, and is not live"), done.err
    assert replicas_of(cluster, "orders") == dict.fromkeys((1, 2, 3), 8)


def test_forgotten_rack_is_refused(ask, monkeypatch):
    def init(survey, *arguments):
        read(survey, *arguments)
        survey.racks |= {1: "a", 2: "b", 3: "c"}

    read = Survey.__init__
    monkeypatch.setattr(Survey, "__init__", init)
    for command in (("rebalance",), ("drain", 2)):
        assert "broker.rack is set on some brokers but not on broker 4" in ask("cluster", *command, *EXECUTE).err


def test_controller_refuses_a_plan_from_metadata_that_still_shows_a_finished_move(ask, cluster, monkeypatch):
    def init(state, client):
        read(state, client)
        state.placement["single", 0] = [1, 2]

    read = cluster_state.State.__init__
    monkeypatch.setattr(cluster_state.State, "__init__", init)
    monkeypatch.setattr(moving, "spread", lambda current, *_, **__: {**current, ("single", 0): [1, 4]})
    refused = ask("cluster", "rebalance", *EXECUTE)
    assert (refused.status, "would have 2" in refused.err, replicas_of(cluster, "single").total()) == (1, True, 4)


def test_topic_that_is_hidden_from_the_user_is_refused(kstore, start_broker, tmp_path):
    port = free_port()
    client = start_broker(overrides=settings(free_port(), port, ["operator"])).connect()
    client.create_topic("secret")
    assert not any(create_acls(client, [acl("operator", "Alter Cluster kafka-cluster")]))
    (login := tmp_path / "client.properties").write_text(
        "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN\nsasl.jaas.config="
        'org.apache.kafka.common.security.plain.PlainLoginModule required username="operator" password="password";\n'
    )
    refused = kstore("cluster", "drain", 1, "-b", f"127.0.0.1:{port}", "--config", login)
    assert (refused.status, "lacks the permission Describe on secret" in refused.err) == (1, True), refused
