"""Limits the rate of reassignments with the same configurations as kafka-reassign-partitions.sh (KIP-73)."""

from collections.abc import Collection, Mapping, Sequence

from kstore.cli.clients.cluster_client import ClusterClient
from kstore.cli.clients.refusals import raise_if_refused
from kstore.cli.commands.topics.placement import Key
from kstore.cluster.image import BROKER_RESOURCE, TOPIC_RESOURCE
from kstore.protocol.messages.incremental_alter_configs import IncrementalAlterConfigsRequest as Request

VERSION = 0
SET, DELETE = 0, 1
RATES = (
    "leader.replication.throttled.rate",
    "follower.replication.throttled.rate",
    "replica.alter.log.dirs.io.max.bytes.per.second",
)
SOURCES, TARGETS = "leader.replication.throttled.replicas", "follower.replication.throttled.replicas"


def set_throttle(
    client: ClusterClient, rate: int, current: Mapping[Key, Sequence[int]], target: Mapping[Key, Sequence[int]]
) -> None:
    """Each present replica may send, and each new one may fetch, `rate` bytes per second. Raises CommandError."""
    topics: dict[str, dict[str, list[str]]] = {}
    for (topic, number), replicas in target.items():
        lists, old = topics.setdefault(topic, {SOURCES: [], TARGETS: []}), current[topic, number]
        lists[SOURCES] += [f"{number}:{broker}" for broker in old]
        lists[TARGETS] += [f"{number}:{broker}" for broker in replicas if broker not in old]
    _alter_brokers(client, str(rate))
    _alter_topics(
        client, {name: {key: ",".join(each) for key, each in found.items()} for name, found in topics.items()}
    )


def remove_throttle(client: ClusterClient, topics: Collection[str], *, is_last: bool) -> None:
    """The rates of the brokers go with the last reassignment. Raises CommandError."""
    _alter_topics(client, {name: dict.fromkeys((SOURCES, TARGETS)) for name in topics})
    if is_last:
        _alter_brokers(client, None)


def _resource(kind: int, name: str, values: Mapping[str, str | None]) -> "Request.AlterConfigsResource":
    configs = [
        Request.AlterableConfig(name=key, config_operation=DELETE if value is None else SET, value=value)
        for key, value in values.items()
    ]
    return Request.AlterConfigsResource(resource_type=kind, resource_name=name, configs=configs)


def _alter_topics(client: ClusterClient, topics: Mapping[str, Mapping[str, str | None]]) -> None:
    resources = [_resource(TOPIC_RESOURCE, name, values) for name, values in topics.items()]
    raise_if_refused(*client.send(Request(resources=resources), VERSION).responses)


def _alter_brokers(client: ClusterClient, rate: str | None) -> None:
    for broker in client.metadata([]).brokers:
        resource = _resource(BROKER_RESOURCE, str(broker.node_id), dict.fromkeys(RATES, rate))
        raise_if_refused(*client.send_to(broker, Request(resources=[resource]), VERSION).responses)
