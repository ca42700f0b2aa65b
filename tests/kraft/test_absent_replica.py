"""Rule all-have-it under a controller of Kafka."""

from pathlib import Path

import pytest

from tests.kraft.kraft_brokers import StartQuorum, errors_of, kstore_member, running
from tests.zk.absent_replica import CLEANER, check_tombstone_waits, has_key
from tests.zk.zk_brokers import eventually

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
