"""The `min.insync.replicas` of topics, and a warning if a topic has fewer replicas than that."""

from collections.abc import Sequence
from contextlib import suppress
from typing import TYPE_CHECKING

from kstore.cli.clients.librdkafka import Connection
from kstore.cli.terminal.errors import CommandError
from kstore.cli.terminal.output import count_text, warn

if TYPE_CHECKING:
    from confluent_kafka.admin import AdminClient

MIN_ISR = "min.insync.replicas"


def min_isr_of(connection: Connection, admin: "AdminClient", topics: Sequence[str]) -> dict[str, int]:
    """Leaves out the topics that were deleted meanwhile, and all of them while ZooKeeper is down."""
    if not topics:
        return {}
    kinds = connection.kafka.admin
    resources = {kinds.ConfigResource(kinds.ConfigResource.Type.TOPIC, topic): topic for topic in topics}
    futures = admin.describe_configs(list(resources), request_timeout=connection.timeout)
    found = {}
    for resource, future in futures.items():
        with suppress(connection.kafka.KafkaException):
            found[resources[resource]] = int(connection.result(future)[MIN_ISR].value)
    return found


def check_min_isr(
    connection: Connection, admin: "AdminClient", topics: Sequence[str], given: str | None, replicas: int | None = None
) -> None:
    """Asks for the values that the command has not given. It warns of nothing that it cannot find out."""
    if not topics:
        return  # The broker may have refused `given`.
    values = min_isr_of(connection, admin, topics) if given is None else dict.fromkeys(topics, int(given))
    with suppress(CommandError):
        for topic, min_isr in values.items():
            if min_isr > 1:
                warn_of_min_isr(topic, min_isr, replicas or _replicas_of(connection, admin, topic))


def _replicas_of(connection: Connection, admin: "AdminClient", topic: str) -> int:
    partitions = connection.metadata(admin, topic).topics[topic].partitions
    return min((len(each.replicas) for each in partitions.values()), default=0)


def warn_of_min_isr(topic: str, min_isr: int, replicas: int) -> None:
    if 0 < replicas < min_isr:
        warn(
            f"{topic}: {MIN_ISR}={min_isr} is above its {count_text(replicas, 'replica')}, so it acts as {replicas}."
            " Producers with acks=all are refused whenever a replica is down"
        )
