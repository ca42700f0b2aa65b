"""Rule all-have-it under a controller of Kafka."""

from pathlib import Path

import pytest

from tests.chaos.cluster import eventually
from tests.judge.java import free_port
from tests.judge.secured_listeners import Pki
from tests.kraft.kraft_brokers import StartQuorum, errors_of, kstore_member, running
from tests.zk.absent_replica import CLEANER, check_tombstone_waits, has_key

pytestmark = [pytest.mark.kafka, pytest.mark.slow]


def test_tombstone_waits_for_an_absent_replica(start_quorum: StartQuorum, tmp_path: Path) -> None:
    quorum = start_quorum()
    with running(*(kstore_member(tmp_path, number, quorum, CLEANER) for number in (1, 2))) as (leader, follower):
        check_tombstone_waits(leader, follower)
        eventually(lambda: not has_key(follower), wanted=bool)
        assert errors_of(leader, follower) == []


def test_kafka_confirms_a_tombstone(start_quorum: StartQuorum, tmp_path: Path) -> None:
    quorum = start_quorum()
    with running(kstore_member(tmp_path, 1, quorum, CLEANER), quorum.kafka_broker(tmp_path / "kafka", 2)) as members:
        check_tombstone_waits(*members)


def test_replicas_are_asked_over_tls(start_quorum: StartQuorum, tmp_path: Path) -> None:
    quorum, pki = start_quorum(), Pki(tmp_path / "pki")
    members = [kstore_member(tmp_path, number, quorum, CLEANER | pki.stores(pki.broker)) for number in (1, 2)]
    for member in members:
        listeners = f"PLAINTEXT://{member.bootstrap},SSL://127.0.0.1:{free_port()}"
        member.overrides |= {
            "listeners": listeners,
            "advertised.listeners": listeners,
            "listener.security.protocol.map": "CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,SSL:SSL",
            "inter.broker.listener.name": "SSL",
            "ssl.client.auth": "required",
        }
    with running(*members) as (leader, follower):
        check_tombstone_waits(leader, follower)
        eventually(lambda: not has_key(follower), wanted=bool)
        assert errors_of(leader, follower) == []
