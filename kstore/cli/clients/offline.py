"""Notices the partitions that have no leader, because librdkafka only keeps retrying them in silence."""

import time
from collections.abc import Collection
from contextlib import suppress
from typing import TYPE_CHECKING

from kstore.cli.clients.librdkafka import Connection
from kstore.cli.terminal.output import some_of, warn
from kstore.cli.terminal.places import Key

if TYPE_CHECKING:
    from confluent_kafka.admin import ClusterMetadata

    from kstore.cli.clients.librdkafka import Client

# How often a command asks while it makes no progress, and while it knows of an offline partition.
IDLE_INTERVAL_S = 5.0
OFFLINE_INTERVAL_S = 0.5


def offline_text(keys: Collection[Key]) -> str:
    names = [f"{topic}-{number}" for topic, number in sorted(keys)]
    return f"{some_of(names)} {'are' if names[1:] else 'is'} offline (no leader)"


class OfflinePartitions:
    """`since_s` has the monotonic time at which each offline partition was noticed. Each gets one warning."""

    def __init__(self, connection: Connection, client: Client, consequence: str) -> None:
        self._connection = connection
        self._client = client
        self._consequence = consequence
        self._asked_s = time.monotonic()
        self.since_s: dict[Key, float] = {}

    def note(self, metadata: ClusterMetadata, keys: Collection[Key]) -> None:
        """Looks for the offline ones among `keys`, and forgets all others."""
        topics, self._asked_s = metadata.topics, time.monotonic()
        found = {key: topics[key[0]].partitions.get(key[1]) for key in keys if key[0] in topics}
        offline = [key for key, each in found.items() if each is not None and each.leader not in metadata.brokers]
        if new := set(offline) - self.since_s.keys():
            warn(f"{offline_text(new)}; {self._consequence}")
        self.since_s = {key: self.since_s.get(key, self._asked_s) for key in offline}

    def check(self, keys: Collection[Key]) -> None:
        """Asks again if that is due. Without a response the last state stays."""
        if time.monotonic() - self._asked_s >= (OFFLINE_INTERVAL_S if self.since_s else IDLE_INTERVAL_S):
            began_s = time.monotonic()
            with suppress(self._connection.kafka.KafkaException):
                self.note(self._client.list_topics(timeout=min(IDLE_INTERVAL_S, self._connection.timeout)), keys)
            # The metadata of a large cluster takes long, and reading must not wait for it most of the time.
            self._asked_s = time.monotonic() + 4 * (time.monotonic() - began_s)
