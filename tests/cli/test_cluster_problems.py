"""`kstore cluster status` shows where a problem is, since when, and the next step."""

import json

import pytest

from tests.cli.troubles import TROUBLES, lose_records, troubled_cluster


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
