"""A kstore broker and a Kafka broker in one cluster: each enforces the quotas that the other has stored."""

from pathlib import Path

import pytest

from kstore.cli.main import main
from tests.chaos.cluster import eventually
from tests.fix_broker import Client
from tests.judge.kafka import ZooKeeper
from tests.judge.tools import KafkaTools
from tests.server.quotas.requests import describe, produce_delay_ms, set_quota
from tests.zk.zk_brokers import Member, create_topic, kafka_member, kstore_member

pytestmark = [pytest.mark.kafka, pytest.mark.slow]

# Its znode has an encoded name.
CLIENT_ID = "a/b~é"
BEFORE_THE_START = {
    "user=a*b client-id": {"consumer_byte_rate": 5, "request_percentage": 1e20},
    "ip=127.0.0.1": {"connection_creation_rate": 1000},
}


def wait_for_quota(member: Member, topic: str, *, is_in_force: bool) -> None:
    def is_throttled() -> bool:
        with Client(member.port, client_id=CLIENT_ID) as client:
            return produce_delay_ms(client, topic, 50_000) > 0

    eventually(is_throttled, wanted=lambda found: found == is_in_force, what=f"the quota on {member.name}")


def test_quotas_of_each_broker_are_in_force_on_the_other(
    empty_zookeeper: ZooKeeper, tmp_path: Path, tools_39: KafkaTools
) -> None:
    with kstore_member(tmp_path, 1, empty_zookeeper) as kstore, Client(kstore.port) as to_kstore:
        for entity, values in BEFORE_THE_START.items():
            set_quota(to_kstore, entity, **values)
        with kafka_member(tmp_path, 2, empty_zookeeper) as kafka, Client(kafka.port) as to_kafka:
            assert describe(to_kafka) == BEFORE_THE_START
            for topic, leader, port in (("on-kstore", 1, kstore.port), ("on-kafka", 2, kafka.port)):
                create_topic([kstore], topic, [[leader]])
                with Client(port) as client:
                    eventually(lambda c=client, t=topic: c.fetch(t, 0).error_code, wanted=lambda code: code == 0)

            alter = (kafka.bootstrap, "--alter", "--user-defaults", "--client", CLIENT_ID)
            tools_39.configs(*alter, "--add-config=producer_byte_rate=1000")
            wait_for_quota(kstore, "on-kstore", is_in_force=True)
            assert describe(to_kstore) == describe(to_kafka)
            tools_39.configs(*alter, "--delete-config=producer_byte_rate")
            wait_for_quota(kstore, "on-kstore", is_in_force=False)

            entity = ("--user", "ANONYMOUS", "--client-id", CLIENT_ID, "-b", kstore.bootstrap)
            assert main(["quotas", "set", *entity, "--producer-byte-rate", "1kB"]) == 0
            wait_for_quota(kafka, "on-kafka", is_in_force=True)
            assert main(["quotas", "delete", *entity]) == 0
            wait_for_quota(kafka, "on-kafka", is_in_force=False)
            assert describe(to_kstore) == describe(to_kafka) == BEFORE_THE_START
