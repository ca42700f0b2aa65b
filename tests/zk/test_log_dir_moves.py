"""Kafka's reassignment tool chooses the log directories of replicas, before they exist and afterwards."""

import json
from pathlib import Path
from typing import Any

import pytest

from tests.chaos.cluster import eventually
from tests.judge.kafka import ZooKeeper
from tests.judge.tools import KafkaTools
from tests.zk.zk_brokers import Ledger, bootstrap, consumed, create_topic, kstore_member

pytestmark = [pytest.mark.extended, pytest.mark.kafka]

RATE = "replica.alter.log.dirs.io.max.bytes.per.second"
# With SLOW, the first chunk exceeds the quota for the rest of the test, because the quota's windows last longer.
SLOW, FAST = 1, 10**10
WINDOW = {"alter.log.dirs.replication.quota.window.size.seconds": "60"}


def test_reassignment_tool_moves_replicas_to_log_directories(
    empty_zookeeper: ZooKeeper, tools_39: KafkaTools, tmp_path: Path
) -> None:
    here, there = str(tmp_path / "here"), str(tmp_path / "there")
    one = kstore_member(tmp_path, 1, empty_zookeeper)
    # The default rate is slow. The tool's rate arrives through ZooKeeper, and the copy could be complete before.
    overrides = {"log.dirs": f"{here},{there}", RATE: str(SLOW), **WINDOW}
    two = kstore_member(tmp_path, 2, empty_zookeeper, overrides)
    members = [one, two]

    def tool(replicas: list[int], log_dirs: list[str], *arguments: object) -> str:
        moves = [
            {"topic": "orders", "partition": index, "replicas": replicas, "log_dirs": log_dirs} for index in (0, 1)
        ]
        file = tmp_path / "moves.json"
        file.write_text(json.dumps({"version": 1, "partitions": moves}))
        words = ("--bootstrap-server", bootstrap(members), "--reassignment-json-file", file, *arguments)
        return tools_39.run("org.apache.kafka.tools.reassign.ReassignPartitionsCommand", *words)

    def places() -> dict[str, list[tuple[str, bool]]]:
        """Partition -> log directory on broker 2, and whether the replica there is a future replica."""
        printed = tools_39.log_dirs(bootstrap(members), "--describe", "--topic-list", "orders", "--broker-list", 2)
        (broker,) = json.loads(printed[printed.index("{") :])["brokers"]
        found: dict[str, list[tuple[str, Any]]] = {}
        for directory in broker["logDirs"]:
            for entry in directory["partitions"]:
                found.setdefault(entry["partition"], []).append((directory["logDir"], entry["isFuture"]))
        return found

    with one, two:
        create_topic(members, "orders", [[1], [1]])
        # The tool changes the leader, and a plain producer may then write a record twice.
        ledger = Ledger(members, "orders", **{"enable.idempotence": True})
        ledger.produce(300, size=10_000)
        ledger.flush()
        # The broker remembers the wanted directory of a replica that does not exist yet. By default, the two replicas
        # would get different directories.
        throttle = "--replica-alter-log-dirs-throttle"
        printed = tool([2, 1], [there, "any"], "--execute", throttle, FAST)
        assert f"Successfully started moving log directory to {there} for replica orders-1 with broker 2" in printed
        said = eventually(
            lambda: tool([2, 1], [there, "any"], "--verify"), wanted=lambda found: "in progress" not in found
        )
        assert "Reassignment of partition orders-0 is completed." in said
        assert "Reassignment of replica orders-0-2 completed successfully." in said
        assert places() == {"orders-0": [(there, False)], "orders-1": [(there, False)]}
        # The topic is written to during the move. The copy is slow at first, so that it can be observed.
        ledger.produce(100, size=10_000)
        tool([2, 1], [here, "any"], "--execute", throttle, SLOW)
        assert sorted(places()["orders-0"]) == [(here, True), (there, False)]
        ledger.produce(100, size=10_000)
        tool([2, 1], [here, "any"], "--execute", "--additional", throttle, FAST)
        said = eventually(
            lambda: tool([2, 1], [here, "any"], "--verify"), wanted=lambda found: "in progress" not in found
        )
        assert "Reassignment of replica orders-0-2 completed successfully." in said
        assert places() == {"orders-0": [(here, False)], "orders-1": [(here, False)]}
        ledger.produce(100, size=10_000)
        ledger.flush()
        assert not ledger.failed
        assert consumed(members, "orders", 600) == ledger.acknowledged
