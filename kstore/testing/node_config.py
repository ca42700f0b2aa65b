"""The configuration of a test's brokers: its own keys over defaults that keep tests short and repeatable."""

from collections.abc import Mapping

from kstore.errors import ConfigError
from kstore.protocol.api_keys import Api
from kstore.server.config.endpoints import PROTOCOLS, parse_endpoints
from kstore.testing.settings import BROKER_LISTENER, LOOPBACK, Config, as_text

DEFAULTS = {
    # The first broker has this id. The others of a cluster have the next ones.
    "broker.id": "1",
    "listeners": f"PLAINTEXT://{LOOPBACK}:0",
    # A test has to predict what Kafka does. Besides, the files are in memory, where a flush protects nothing.
    "kstore.defaults": "kafka",
    "offsets.topic.num.partitions": "1",
    "transaction.state.log.num.partitions": "1",
    "share.coordinator.state.topic.num.partitions": "1",
    # Members of the newer protocols learn of their partitions with their heartbeats.
    "group.consumer.heartbeat.interval.ms": "100",
    "group.consumer.assignment.interval.ms": "0",
    "group.share.heartbeat.interval.ms": "100",
    "group.share.assignment.interval.ms": "0",
    "group.coordinator.rebalance.protocols": "classic,consumer,share",
    # Deleted topics must free their memory at once.
    "log.segment.delete.delay.ms": "0",
    # Records with old timestamps must not disappear at a random moment of a long session.
    "log.retention.check.interval.ms": str(2**31 - 1),
}

CLUSTER_DEFAULTS = {
    "auto.leader.rebalance.enable": "false",
    "controlled.shutdown.enable": "false",
    "replica.fetch.backoff.ms": "10",
    "replica.fetch.wait.max.ms": "50",
}

FIXED_KEYS = ("log.dir", "log.dirs", "metadata.log.dir", "zookeeper.connect")
FIXED_CLUSTER_KEYS = ("inter.broker.listener.name", "security.inter.broker.protocol")


def broker_config(given: Config) -> dict[str, str]:
    """Raises ConfigError."""
    _refuse(given, FIXED_KEYS)
    config = DEFAULTS | as_text(given)
    config["broker.id"] = config.pop("node.id", config["broker.id"])
    if not config["broker.id"].isdecimal():
        raise ConfigError(f"broker.id: {config['broker.id']!r} is not a number of 0 or more")
    if not parse_endpoints(config["listeners"]):
        raise ConfigError("listeners: the value is empty")
    return config


def cluster_config(given: Config, size: int) -> dict[str, str]:
    """Raises ConfigError."""
    _refuse(given, FIXED_CLUSTER_KEYS)
    replicas = min(size, 3)
    in_sync = max(1, replicas - 1)
    replication = {
        "default.replication.factor": replicas,
        "offsets.topic.replication.factor": replicas,
        "transaction.state.log.replication.factor": replicas,
        "share.coordinator.state.topic.replication.factor": replicas,
        "share.coordinator.state.topic.min.isr": in_sync,
        "min.insync.replicas": in_sync,
        "transaction.state.log.min.isr": in_sync,
    }
    config = broker_config({**CLUSTER_DEFAULTS, **replication, **given})
    if size > 1 and any(each.port for each in parse_endpoints(config["listeners"])):
        raise ConfigError(f"listeners: {size} brokers cannot share {config['listeners']}; use port 0")
    protocols = config.get("listener.security.protocol.map", ",".join(f"{each}:{each}" for each in PROTOCOLS))
    return config | {
        "zookeeper.connect": "memory:2181",
        "listeners": f"{config['listeners']},{BROKER_LISTENER}://{LOOPBACK}:0",
        "listener.security.protocol.map": f"{protocols},{BROKER_LISTENER}:PLAINTEXT",
        "inter.broker.listener.name": BROKER_LISTENER,
    }


def of_release(config: Mapping[str, str], release: Mapping[int, range]) -> dict[str, str]:
    """The configuration for `as_version`. Releases before 4.0 list version 0 of the heartbeat, but refuse it."""
    has_consumer_protocol = 1 in release.get(Api.CONSUMER_GROUP_HEARTBEAT, ())
    return dict(config) if has_consumer_protocol else {**config, "group.coordinator.rebalance.protocols": "classic"}


def _refuse(given: Config, keys: tuple[str, ...]) -> None:
    for key in keys:
        if key in given:
            raise ConfigError(f"{key}={given[key]}: an ephemeral broker sets this key itself")
