"""The check before a move needs --force if the user lacks the permission to read the retention."""

import pytest

from tests.chaos.cluster import eventually
from tests.judge.java import free_port
from tests.judge.kafka import ZooKeeper
from tests.kraft.kraft_brokers import running
from tests.server.access.scene import settings
from tests.zk.zk_brokers import create_topic, kstore_member

pytestmark = [pytest.mark.extended, pytest.mark.kafka]


def test_user_who_may_not_read_configurations_moves_only_with_force(kstore, tmp_path):
    def ask(line):
        return kstore(*line.split(), "-b", f"127.0.0.1:{ports[0]}", "--config", login)

    def allow(line):
        assert kstore("acls", "add", "--user", "operator", *line.split(), "-b", brokers[0].bootstrap).status == 0

    (login := tmp_path / "client.properties").write_text(
        "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN\nsasl.jaas.config="
        'org.apache.kafka.common.security.plain.PlainLoginModule required username="operator" password="password";\n'
    )
    with ZooKeeper(tmp_path / "zookeeper") as zookeeper:
        brokers, ports = [kstore_member(tmp_path, number, zookeeper) for number in (1, 2)], [free_port(), free_port()]
        for broker, port in zip(brokers, ports, strict=True):
            broker.overrides |= settings(broker.port, port, ["operator"], in_cluster=True)
        with running(*brokers):
            create_topic(brokers, "orders", [[1], [1]])
            allow("--operation describe --topic orders")
            ran = eventually(
                lambda: ask("topics reassign orders --replicas 2 --force"), wanted=lambda ran: ran.status == 0
            )
            assert "free disk space of broker 2 was not checked" in ran.err
            allow("--operation alter --cluster")
            eventually(lambda: ask("cluster rebalance --force").status, wanted=lambda status: status == 0)
            for command in ("cluster rebalance", "cluster drain 2", "topics reassign orders --replicas 2"):
                ran = ask(f"{command} --execute --wait 60")
                assert (ran.status, "of orders were not checked" in ran.err) == (1, True), ran
                assert ask(f"{command} --execute --wait 60 --force").status == 0
            allow("--operation DescribeConfigs --topic orders --cluster")
            eventually(lambda: ask("cluster rebalance --execute --wait 60").status, wanted=lambda status: status == 0)
            assert (ask("topics reassign --cancel").status, ask("cluster status --wait 60").status) == (0, 0)
