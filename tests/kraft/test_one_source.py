"""Rule one-source under a controller of Kafka."""

import json
from pathlib import Path

import pytest
from confluent_kafka.admin import AlterConfigOpType, ConfigEntry, ConfigResource

from kstore.log.file_table import COPY_FILE
from tests.chaos.cluster import eventually
from tests.fix_broker import Client, batch
from tests.judge.tools import KafkaTools
from tests.kraft.kraft_brokers import StartQuorum, admin_of, errors_of, kstore_member, running
from tests.zk.zk_brokers import create_topic, log_bytes, wait_for_isr, wait_for_leader, wait_for_same_logs

pytestmark = [pytest.mark.kafka, pytest.mark.slow]

REASSIGN = "org.apache.kafka.tools.reassign.ReassignPartitionsCommand"
SMALL_FETCHES = {"replica.fetch.max.bytes": "10000"}
BEGINS_AGAIN = "copy of a compacted log begins again"


def test_throttled_copy_begins_again_with_another_leader(
    start_quorum: StartQuorum, tools_4: KafkaTools, tmp_path: Path
) -> None:
    quorum, file = start_quorum(), tmp_path / "move.json"
    file.write_text(json.dumps({"version": 1, "partitions": [{"topic": "users", "partition": 0, "replicas": [2, 3]}]}))
    with running(*(kstore_member(tmp_path, number, quorum, SMALL_FETCHES) for number in (1, 2, 3))) as members:
        first, second, added = members
        create_topic(members, "users", [[1, 2]], cleanup_policy="compact")
        wait_for_isr([first], "users", {1, 2})
        with Client(first.port) as client:
            for number in range(200):
                assert client.produce("users", batch(bytes(10_000), key=b"%d" % number)).error_code == 0
        whole = wait_for_same_logs([first, second], "users")

        plan = ("--reassignment-json-file", file, "--throttle", "10000")
        tools_4.run(REASSIGN, "--bootstrap-server", second.bootstrap, "--execute", *plan)
        mark = added.partition_directory("users") / COPY_FILE
        eventually(lambda: mark.exists() and log_bytes(added, "users"), wanted=bool)
        assert BEGINS_AGAIN not in added.log_text()

        first.stop()
        wait_for_leader([second], "users", 2)
        eventually(lambda: BEGINS_AGAIN in added.log_text(), wanted=bool)

        throttles = [
            ConfigEntry(f"{side}.replication.throttled.replicas", None, incremental_operation=AlterConfigOpType.DELETE)
            for side in ("leader", "follower")
        ]
        admin, topic = admin_of(second), ConfigResource("topic", "users", incremental_configs=throttles)
        admin.incremental_alter_configs([topic])[topic].result(30)
        wait_for_isr([second], "users", {2, 3})
        assert wait_for_same_logs([second, added], "users") == whole
        assert added.log_text().count(BEGINS_AGAIN) == 1
        assert errors_of(*members) == []
