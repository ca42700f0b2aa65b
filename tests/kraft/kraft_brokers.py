"""Brokers under KRaft controllers, as processes."""

import uuid
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager
from pathlib import Path
from typing import Any

from confluent_kafka.admin import AdminClient, AlterConfigOpType, ConfigEntry, ConfigResource

from tests.chaos.cluster import eventually
from tests.judge.kraft import Quorum
from tests.judge.kstore import KstoreServer
from tests.judge.tools import KafkaTools
from tests.zk.zk_brokers import Member, bootstrap

QUICK = {
    "replica.lag.time.max.ms": "5000",
    "replica.fetch.backoff.ms": "100",
    "replica.fetch.wait.max.ms": "200",
    "group.initial.rebalance.delay.ms": "0",
    "offsets.topic.num.partitions": "2",
    "transaction.state.log.num.partitions": "2",
}
# The type of the fixture `start_quorum`.
StartQuorum = Callable[..., Quorum]


def kstore_member(
    directory: Path, node_id: int, quorum: Quorum, overrides: Mapping[str, str] | None = None
) -> KstoreServer:
    settings = {**QUICK, **quorum.broker_settings(node_id), **(overrides or {})}
    return KstoreServer(directory / f"broker-{node_id}", overrides=settings)


@contextmanager
def running(*members: Member) -> Iterator[list[Member]]:
    try:
        for member in members:
            member.start()
        for member in members:
            eventually(
                lambda member=member: admin_of(member).list_topics(timeout=10).brokers,
                wanted=lambda found: len(found) >= len(members),
            )
        yield list(members)
    finally:
        for member in members:
            member.kill()


def admin_of(*members: Member, **config: Any) -> AdminClient:
    return AdminClient({"bootstrap.servers": bootstrap(members), **config})


def set_topic_config(member: Member, topic: str, key: str, value: str) -> None:
    entry = ConfigEntry(key, value, incremental_operation=AlterConfigOpType.SET)
    admin, resource = admin_of(member), ConfigResource("topic", topic, incremental_configs=[entry])
    admin.incremental_alter_configs([resource])[resource].result(90)


def unique_name() -> str:
    return f"t-{uuid.uuid4().hex[:8]}"


def features(tools: KafkaTools, *arguments: str) -> str:
    return tools.run("org.apache.kafka.tools.FeatureCommand", *arguments)


def refusal(server: KstoreServer) -> str:
    """The last line of a start that fails, without a traceback."""
    server.spawn_only()
    assert server.wait_for_end() != 0
    assert "Traceback" not in server.log_text(), server.log_tail()
    return server.log_tail(1)


def errors_of(*members: Member) -> list[str]:
    return [line for each in members for line in each.log_text().splitlines() if "ERROR" in line or "Traceback" in line]
