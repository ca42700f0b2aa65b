"""`kstore cluster status` shows where a problem is, since when, and the next step."""

import json

import pytest

from kstore.cli.clients.pool import Pool
from kstore.cli.terminal.errors import CommandError
from kstore.protocol.messages.metadata import MetadataRequest
from tests.cli.troubles import TROUBLES, hang_disk, lose_controller, lose_records, lose_zookeeper, troubled_cluster
from tests.judge.java import free_port

pytestmark = pytest.mark.extended


def status(kstore, cluster, *arguments):
    return kstore("cluster", "status", "-b", cluster.brokers.bootstrap_servers, *arguments)


@pytest.mark.parametrize("trouble", TROUBLES, ids=lambda each: each.__name__)
def test_status_shows_the_problem(kstore, tmp_path, monkeypatch, trouble):
    expected, _, words = TROUBLES[trouble]

    def is_shown():
        ran = status(kstore, cluster)
        return ran.status == expected and all(each in " ".join(ran.out.split()) for each in words)

    with troubled_cluster(tmp_path) as cluster:
        assert "no damage, full or hung disk" in status(kstore, cluster).out
        trouble(cluster, monkeypatch)
        cluster.wait(is_shown, f"status {expected} with {words}")


def test_unreadable_records_do_not_stop_a_rolling_restart(kstore, tmp_path):
    with troubled_cluster(tmp_path) as cluster:
        lose_records(cluster, None)
        cluster.wait(lambda: "Records lost" in status(kstore, cluster).out, "the verdict")
        ran = status(kstore, cluster, "--wait", "30", "--json")
        assert ran.status == 0
        assert {(each["topic"], each["unreadable"]) for each in json.loads(ran.out)["problems"]} >= {("orders", True)}


@pytest.mark.kafka
def test_state_of_a_kafka_broker_is_unknown(kstore, kafka_4):
    ran = kstore("cluster", "status", "-b", kafka_4.bootstrap)
    assert (ran.status, "unknown for broker 1: it is Kafka or an older kstore" in ran.out) == (0, True)


def test_wait_ignores_a_bad_disk(kstore, tmp_path, monkeypatch):
    with troubled_cluster(tmp_path) as cluster:
        hang_disk(cluster, monkeypatch)
        assert (status(kstore, cluster).status, status(kstore, cluster, "--wait", "30").status) == (4, 0)


def silence_broker(cluster, _monkeypatch):
    cluster.brokers.faults.disconnect(api="DescribeCluster", broker=2, times=None)


def fail_login(_cluster, monkeypatch):
    ask = Pool.ask

    def refuse(pool, address, request, *arguments, **options):
        if isinstance(request, MetadataRequest):  # Without the metadata, the command exits with 1.
            return ask(pool, address, request, *arguments, **options)
        raise CommandError("login failed")

    monkeypatch.setattr(Pool, "ask", refuse)


@pytest.mark.parametrize("trouble", [silence_broker, lose_zookeeper, lose_controller, fail_login])
def test_wait_fails_although_the_isrs_are_whole(kstore, tmp_path, monkeypatch, trouble):
    with troubled_cluster(tmp_path) as cluster:
        trouble(cluster, monkeypatch)
        ran = status(kstore, cluster, "--wait", "0.1")
        assert (ran.status, "0 under-replicated" in ran.out) == (3, True)


def test_port_forward_is_not_taken_for_dead_brokers(kstore, kstore_broker):
    kstore_broker.create_topic("orders")
    bootstrap = kstore_broker.bootstrap_servers
    kstore_broker.advertise("127.0.0.1", port := free_port())
    ran = kstore("cluster", "status", "-b", bootstrap)
    assert (ran.status, f"Addresses unreachable: broker 1; 127.0.0.1:{port}" in ran.out) == (0, True), ran
    assert ("silent" in ran.out, "not there" in ran.out) == (False, False)
    assert kstore("cluster", "status", "-b", bootstrap, "--wait", 0.1).status == 3


def test_partitions_are_grouped_by_topic_and_cause(kstore, kstore_cluster):
    kstore_cluster.create_topic("wide", partitions=50, replicas=3)
    kstore_cluster.create_topic("single", partitions=3, replicas=1, min_insync_replicas=1)
    kstore_cluster.faults.stop_broker(down := kstore_cluster.leader("single", 1))
    words = ("cluster", "status", "-b", kstore_cluster.bootstrap_servers)
    lines = [" ".join(line.split()) for line in kstore(*words).out.splitlines() if "is down" in line][:2]
    assert lines == [
        f"single offline broker {down} is down partition 1",
        f"wide under-replicated broker {down} is down 50 partitions: 0-49",
    ]
    assert len(kstore(*words, "--json").rows[0]["partitions"]) == 51
