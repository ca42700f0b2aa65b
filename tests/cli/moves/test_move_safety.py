"""What the commands check before a move, and how they treat one that is running. The brokers are in this process."""

import re

import pytest
from confluent_kafka.admin import AdminClient, NewTopic

from kstore.cli.clients.pool import Pool
from kstore.cli.commands.cluster import moving
from kstore.cli.inspection.monitor import Monitor
from kstore.cli.inspection.problems import read_problems
from kstore.cli.moves import alter_replicas, cluster_state, stalls, throttle, waiting
from kstore.cli.moves.throttle import throttled_topics
from kstore.protocol.problem_kinds import ProblemKind
from kstore.server.backends.zookeeper.cluster_member import ClusterMember
from kstore.server.handlers import describe_cluster, describe_log_dirs
from kstore.testing import EphemeralCluster
from kstore.testing.nodes import Nodes
from tests.chaos.cluster import eventually
from tests.cli.run import commit
from tests.judge.java import free_port

pytestmark = pytest.mark.extended

REASSIGN = "topics reassign orders --brokers 1,3"
COMMANDS = ("cluster rebalance", "cluster drain 2", REASSIGN)


@pytest.fixture
def cluster(monkeypatch):
    """Broker 3 has no replicas yet."""
    monkeypatch.setattr(cluster_state, "DELAY_WHILE_MOVING_S", 0)
    with EphemeralCluster(3) as started:
        create(started, "orders", [[1, 2], [2, 1], [1, 2]])
        started.fill("orders", [b"x" * 1000] * 90)
        yield started


@pytest.fixture
def ask(kstore, cluster):
    return lambda line: kstore(*line.split(), "-b", cluster.brokers[1])


@pytest.fixture
def no_copying(cluster, monkeypatch):
    def fetch_unless_new(member, *arguments):
        if member._context.node_id != 3:
            start_fetching(member, *arguments)

    start_fetching = ClusterMember.start_fetching
    monkeypatch.setattr(ClusterMember, "start_fetching", fetch_unless_new)


def create(cluster, name, replicas):
    admin = AdminClient({"bootstrap.servers": cluster.bootstrap_servers})
    admin.create_topics([NewTopic(name, len(replicas), replica_assignment=replicas)])[name].result(60)


def throttled(cluster):
    with Pool(cluster.bootstrap_servers, 30) as pool:
        return throttled_topics(pool)


def assert_refused(ask, *words):
    for command in COMMANDS:
        ran = ask(f"{command} --execute --throttle 1MB")
        assert (ran.status, [each for each in (*words, "--force") if each not in ran.err]) == (1, []), ran.err
    assert all(3 not in each["replicas"] for each in ask("topics describe orders --json").rows[0]["partitions"])
    assert "throttled" not in ask("cluster config 1").out
    assert ask("topics reassign --cancel").status == 0


def test_plan_begins_with_the_brokers(ask):
    for command in COMMANDS[1:]:
        assert re.fullmatch(r" +2 +3 -> 0 +1 -> 0 .*KiB -> 0 B +\d+ % -> \d+ %", ask(command).out.splitlines()[2])
        assert [row["topic"] for row in ask(f"{command} --json").rows] == ["orders"] * 3
    assert "lower transaction.state.log.replication.factor=3" in ask("cluster drain 2").err


@pytest.mark.parametrize(("address", "shown"), [("", "no remote storage"), ("file:///other", "file:///other")])
def test_receiver_with_another_store_or_none_is_refused(kstore, monkeypatch, address, shown):
    with EphemeralCluster(3, tiered=True) as cluster:

        def ask(line):
            return kstore(*line.split(), "-b", cluster.brokers[1])

        create(cluster, "orders", [[1, 2], [2, 1], [1, 2]])
        assert ask("topics alter orders -c remote.storage.enable=true").status == 0
        assert "archived" not in ask(REASSIGN).err
        monkeypatch.setattr(cluster._nodes.get(3).context.tiering.shared.calls, "address", address)
        assert_refused(ask, f"broker 3 could not serve the archived records of orders: it has {shown}")
        assert f"Remote storage differs: broker 3; {shown}, but" in ask("cluster status").out
        monkeypatch.setattr(cluster_state, "read_problems", lambda survey: read_problems(survey)._replace(stores={}))
        assert_refused(ask, "the remote storage of orders was not checked")


@pytest.mark.usefixtures("no_copying")
def test_refused_retry_counts_only_for_moves_that_have_not_started(ask, monkeypatch):
    def start_one_and_refuse_all(client, target, keeps_counts):
        alter(client, {("orders", 0): target["orders", 0]}, keeps_counts)
        return dict.fromkeys(target, "not alive")

    alter = alter_replicas._alter_some
    monkeypatch.setattr(alter_replicas, "_alter_some", start_one_and_refuse_all)
    assert re.findall(r"orders-(\d): not alive", ask(f"{REASSIGN} --execute").err) == ["1", "2"]


def test_small_disk_is_refused_unless_forced(ask, monkeypatch):
    monkeypatch.setattr(describe_log_dirs, "volume_of", lambda _: (100_000, 10_240))
    assert_refused(ask, "broker 3 would run out of disk space", "10.0 KiB free")
    assert "Other files take 87.7 KiB" in ask("cluster rebalance").err
    assert ask("cluster drain 2 --execute --wait 60 --force").status == 0
    assert ask("topics reassign --list --force").status == 2


@pytest.mark.usefixtures("no_copying")
def test_replicas_that_the_receiver_has_yet_to_catch_up_need_space_too(ask, cluster, monkeypatch):
    create(cluster, "large", [[1, 2, 3]])
    cluster.faults.stop_broker(3)
    cluster.fill("large", [b"x" * 1000] * 500)
    monkeypatch.setattr(Nodes, "settle", lambda _: None)  # Broker 3 stays out of sync.
    cluster.faults.start_broker(3)
    monkeypatch.setattr(describe_log_dirs, "volume_of", lambda _: (550_000, 550_000))
    eventually(lambda: ask(REASSIGN).err, wanted=lambda text: "broker 3 would run out of disk space" in text)


def test_full_disk_gets_no_replica_even_if_that_is_empty(ask, cluster, monkeypatch):
    def with_problems(context, *arguments):
        answer = yield from find(context, *arguments)
        if context.node_id == 3:
            path = context.replicas.logs.dirs[0].path
            answer.problems = [answer.BrokerProblem(kind=ProblemKind.FULL_DISK, log_dir=path)]
        return answer

    find = describe_cluster._with_problems
    monkeypatch.setattr(describe_cluster, "_with_problems", with_problems)
    create(cluster, "empty", [[1], [3]])
    ran = ask("topics reassign empty --replicas 3")
    assert (ran.status, "broker 3 has run out of disk space" in ran.err) == (1, True)
    assert ask("cluster drain 3").status == 0


def test_unknown_disk_space_causes_a_warning(ask, monkeypatch):
    monkeypatch.setattr(describe_log_dirs, "volume_of", lambda _: None)
    ran = ask(f"{REASSIGN} --execute --wait 60")
    assert (ran.status, ran.err.count("not checked")) == (0, 1), ran.err


def test_unknown_retention_is_refused_unless_forced(ask, cluster):
    cluster.faults.disconnect(api="DescribeConfigs", times=None)
    ran = ask(f"{REASSIGN} --execute --wait 60")
    assert (ran.status, "of orders were not checked" in ran.err, "nothing was moved" in ran.err) == (1, True, True)
    assert ask(f"{REASSIGN} --execute --wait 60 --force").status == 0


def test_shorter_retention_is_refused_unless_the_topic_has_its_own(ask):
    ask("cluster config 3 --set log.retention.ms=604800000")
    assert "Retention differs" not in ask("cluster status").out
    ask("cluster config 3 --set log.retention.ms=3600000")
    status = eventually(lambda: ask("cluster status"), wanted=lambda ran: "Retention differs: broker 3" in ran.out)
    assert (status.status, ask("cluster status --wait 60").status) == (0, 0)
    assert_refused(ask, "broker 3 would delete records of orders", "Set log.retention.ms=604800000")
    ask("topics alter orders -c retention.ms=-1")
    eventually(lambda: ask("cluster rebalance").status, wanted=lambda status: status == 0)


def test_new_leader_with_shorter_retention_is_refused(ask):
    ask("cluster config 2 --set log.retention.bytes=1000000000")
    eventually(lambda: ask("topics reassign orders --replicas 2,1").err, wanted=lambda text: "2 would delete" in text)


@pytest.mark.parametrize("leads_elsewhere", [False, True])
def test_wrong_address_is_refused(ask, cluster, monkeypatch, leads_elsewhere):
    def metadata(pool, *arguments):
        response = read(pool, *arguments)
        next(each for each in response.brokers if each.node_id == 3).port = port
        return response

    read, port = Pool.metadata, int(cluster.brokers[1].rpartition(":")[2]) if leads_elsewhere else free_port()
    monkeypatch.setattr(Pool, "metadata", metadata)
    assert_refused(ask, "broker 3 cannot be reached", str(port), "advertised.listeners")


def test_move_that_stops_the_writes_of_a_kafka_leader_is_refused(ask, monkeypatch):
    ask("topics alter orders -c min.insync.replicas=3")
    assert ask(REASSIGN).status == 0
    monkeypatch.setattr(describe_cluster, "__version__", "")
    assert_refused(ask, "(Kafka) would refuse writes to orders", "-c min.insync.replicas=2")


def test_different_versions_are_only_a_warning(ask, monkeypatch):
    def with_problems(context, *arguments):
        answer = yield from find(context, *arguments)
        answer.release = "9.1" if context.node_id == 2 else "9.0"
        return answer

    find = describe_cluster._with_problems
    monkeypatch.setattr(describe_cluster, "_with_problems", with_problems)
    ran = ask("cluster status")
    assert (ran.status, "Versions differ: broker 2; 9.1, but 9.0 on brokers 1, 3" in ran.out) == (0, True)


@pytest.mark.usefixtures("no_copying")
def test_running_move_is_healthy_and_can_be_repeated_and_cancelled(ask, cluster):
    assert len(ask(f"{REASSIGN} --execute --throttle 1kB --json").rows) == 3
    status = eventually(lambda: ask("cluster status"), wanted=lambda ran: "3 partitions being moved" in ran.out)
    assert (status.status, ask("cluster status --wait 0").status) == (0, 3)
    assert ask(f"{REASSIGN} --execute --throttle 2kB --json")[:2] == (0, "")
    assert "an earlier throttle slows the copying" in ask(f"{REASSIGN} --execute").err
    assert sum(row["total"] - row["copied"] for row in ask("topics reassign --list --json").rows) > 90_000
    assert (ask("topics reassign orders:0 --cancel").status, throttled(cluster)) == (0, {"orders"})
    assert (ask("topics reassign orders --cancel").status, throttled(cluster)) == (0, set())
    eventually(lambda: ask("cluster config").out, wanted=lambda text: "throttled" not in text)


@pytest.mark.usefixtures("no_copying")
def test_move_without_progress_says_why(ask, cluster, monkeypatch):
    def wait_for(words, options=""):
        ran = eventually(
            lambda: ask(f"cluster drain 2 --execute --wait 0 {options}"), wanted=lambda ran: words in ran.err
        )
        assert (ran.status, " left" in ran.err) == (1, False)

    monkeypatch.setattr(stalls, "WINDOW_S", 0)
    wait_for("fetch nothing")
    wait_for("the throttle limits the copying to 2.0 KiB/s", "--throttle 2048")
    cluster.faults.stop_broker(3)
    wait_for("held up: broker 3 is down")
    assert "broker 3 is down" in ask("topics reassign --list").out
    assert [row["bytes"] for row in ask("cluster drain 3 --json").rows] == [0, 0, 0], "broker 2 still has the records"


@pytest.mark.usefixtures("no_copying")
def test_wait_ends_soon_after_another_command_cancels(ask, monkeypatch):
    def cancel_first(*arguments):
        ask("topics reassign --cancel")
        waiting.wait_for_moves(*arguments)

    monkeypatch.setattr(waiting, "METADATA_LAG_S", 0)
    monkeypatch.setattr(waiting, "FAILOVER_S", 3600)
    monkeypatch.setattr(moving, "wait_for_moves", cancel_first)
    ran = ask("cluster drain 2 --execute --wait 3600")
    assert (ran.status, "kstore: another command has cancelled" in ran.err) == (1, True)


def test_repeated_drain_of_a_lost_broker_removes_its_throttle(ask, cluster, monkeypatch):
    cluster.faults.stop_broker(2)
    with monkeypatch.context() as patch:
        patch.setattr(throttle, "moving_topics", lambda _: {"orders"})
        assert "the throttle stays" in ask("cluster drain 2 --execute --wait 60 --throttle 1GB").err
    assert ask("cluster drain 22 --execute --wait 60 --throttle 1GB").status == 1
    assert (ask("cluster drain 2 --execute --wait 60 --throttle 1GB").status, throttled(cluster)) == (0, set())


@pytest.mark.parametrize("step", ["check_moves", "wait_for_moves"])
@pytest.mark.parametrize("returns", [False, True])
def test_deleted_topic_does_not_fail_a_throttled_drain(ask, cluster, monkeypatch, step, returns):
    def delete_first(*arguments, **options):
        monkeypatch.setattr(moving, step, real)
        ask("topics delete orders")
        if returns:
            eventually(lambda: ask("topics create orders -p 3 --replicas 2").status, wanted=lambda status: status == 0)
        real(*arguments, **options)

    real = getattr(moving, step)
    monkeypatch.setattr(moving, step, delete_first)
    ran = ask("cluster drain 2 --execute --wait 60 --throttle 1GB")
    assert (ran.status, throttled(cluster)) == (0, set()), ran.err
    eventually(lambda: ask("cluster config").out, wanted=lambda text: "throttled" not in text)


def test_no_round_begins_after_the_time_limit(ask, cluster, monkeypatch):
    def wait_and_create(*arguments):
        waiting.wait_for_moves(*arguments)
        create(cluster, "late", [[2]])
        monkeypatch.setattr(waiting.Deadline, "has_passed", True)

    monkeypatch.setattr(moving, "wait_for_moves", wait_and_create)
    ran = ask("cluster drain 2 --execute --wait 60")
    assert (ran.status, "not finished after 60 s: partitions were created" in ran.err) == (1, True)


def test_overview_keeps_the_known_lag_and_the_rack_during_an_outage():
    with EphemeralCluster(3, config={"broker.rack": "a"}) as cluster, Pool(cluster.bootstrap_servers, 30) as pool:
        create(cluster, "orders", [[1, 2]])
        create(cluster, "single", [[3]])
        cluster.fill("orders", [b"x"] * 7)
        for topic in ("orders", "single"):
            commit(cluster.bootstrap_servers, "billing", topic, {0: 0})
        (monitor := Monitor(pool)).refresh()
        cluster.faults.stop_broker(3)
        found = eventually(
            lambda: monitor.refresh() and monitor.figures.overview(),
            wanted=lambda found: (found["offline"], found["lag"], found["known_lag"]) == (1, None, 7),
        )
    assert (found["brokers"][2]["rack"], found["partition_count"] - found["internal_partition_count"]) == ("a", 2)
