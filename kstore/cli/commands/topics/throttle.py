"""Limits the rate of reassignments with the same configurations as kafka-reassign-partitions.sh (KIP-73)."""

from collections.abc import Collection, Mapping, Sequence

from kstore.cli.clients.cluster_client import ClusterClient
from kstore.cli.clients.survey import Survey
from kstore.cli.commands.topics.alter_configs import alter_broker, alter_topics
from kstore.cli.figures.configs import read_topic_configs
from kstore.cli.terminal.places import Key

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
    alter_topics(client, {name: {key: _list_of(each) for key, each in found.items()} for name, found in topics.items()})


def _list_of(replicas: Sequence[str]) -> str:
    """A value has at most 32,767 bytes. `*` is nearly the same, because replicas in sync are never held back."""
    text = ",".join(replicas)
    return text if len(text) < 2**15 else "*"


def remove_throttle(client: ClusterClient, topics: Collection[str], *, is_last: bool) -> None:
    """The rates of the brokers go with the last reassignment. Raises CommandError."""
    alter_topics(client, {name: dict.fromkeys((SOURCES, TARGETS)) for name in topics})
    if is_last:
        _alter_brokers(client, None)


def throttled_topics(client: ClusterClient) -> set[str]:
    survey = Survey(client)
    configs = read_topic_configs(survey, sorted(survey.topics), [SOURCES, TARGETS])
    return {topic for topic, found in configs.items() if any(each["source"] == "topic" for each in found)}


def _alter_brokers(client: ClusterClient, rate: str | None) -> None:
    for broker in client.metadata([]).brokers:
        alter_broker(client, broker.node_id, dict.fromkeys(RATES, rate))
