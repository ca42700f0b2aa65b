"""A `Cluster` under KRaft controllers. Its state is read from their files, because they answer no Metadata request."""

import json
from pathlib import Path
from typing import Any

from kstore.cli.clients.cluster_client import ClusterClient
from kstore.cluster.image import ClusterImage
from kstore.cluster.metadata_log.metadata_follower import MetadataFollower
from kstore.cluster.registrations import registrations
from kstore.common.steps import finish
from kstore.model import TopicPartition
from tests.chaos.cluster import Broker, Cluster, State, UnknownError, eventually
from tests.judge.home import KAFKA_4
from tests.judge.kafka import KafkaBroker
from tests.judge.kraft import Controller, Quorum

METADATA = "__cluster_metadata"
ALL_OFFSETS = 1 << 62
SESSION_KEY = "broker.session.timeout.ms"
CONTROLLER_KEYS = (SESSION_KEY, "remote.log.storage.system.enable")
SETTINGS = {"listener.security.protocol.map": "CLIENTS:PLAINTEXT,BROKERS:PLAINTEXT,CONTROLLER:PLAINTEXT"}


class KraftCluster(Cluster):
    def __init__(self, directory: Path, *, voters: int = 1, version: str = KAFKA_4, **options: Any) -> None:
        shared = {key: value for key, value in (options.get("overrides") or {}).items() if key in CONTROLLER_KEYS}
        self.quorum = Quorum(version, directory / "controllers", size=voters, overrides=shared)
        self._log, self._follower, self._image = b"", MetadataFollower(), ClusterImage()
        super().__init__(directory, self.quorum.controllers, **options)

    def membership(self, broker: Broker) -> dict[str, str]:
        return SETTINGS | self.quorum.broker_settings(broker.id, ports=self.voter_doors[broker.id])

    def new_kafka(self, broker: Broker, **options: Any) -> KafkaBroker:
        return self.quorum.kafka_broker(broker.disks[0].directory, broker.id, **options)

    def start_voters(self) -> None:
        self.quorum.start()

    def create_topic(self, name: str, *arguments: Any, **options: Any) -> None:
        """Also waits until all brokers know the topic, because a consumer that misses it asks again only in minutes."""
        super().create_topic(name, *arguments, **options)
        for broker in self.brokers.values():
            if broker.id not in self.down:
                with ClusterClient(broker.bootstrap, 30) as client:
                    eventually(client.metadata, wanted=lambda found: any(each.name == name for each in found.topics))

    def active_controller(self) -> Controller:
        """The leader of the latest epoch that has one, else the first controller."""
        files = [each.partition_directory(METADATA) / "quorum-state" for each in self.quorum.controllers]
        states = [json.loads(file.read_text()) for file in files]
        _, leader = max(
            ((each["leaderEpoch"], each["leaderId"]) for each in states if each["leaderId"] >= 0), default=(0, 0)
        )
        return next((each for each in self.quorum.controllers if each.node_id == leader), self.quorum.controllers[0])

    def image(self) -> ClusterImage:
        """The metadata in the log of the active controller."""
        try:
            files = sorted(self.active_controller().partition_directory(METADATA).glob("*.log"))
            log = b"".join(file.read_bytes() for file in files)
        except FileNotFoundError as error:
            raise UnknownError(str(error)) from None
        if not log.startswith(self._log):
            self._follower = MetadataFollower()
        self._log = log
        finish(self._follower.on_records(log, ALL_OFFSETS))
        if (update := self._follower.take_update()) is not None:
            self._image = update.image
        return self._image

    def registered(self) -> set[int]:
        return {number for number, each in registrations(self.image()).items() if each.is_active}

    def controller(self) -> None:
        return None

    def topics(self) -> list[str]:
        return list(self.image().topics)

    def state(self, topic: str, partition: int = 0) -> State | None:
        found = self.image().partition(TopicPartition(topic, partition))
        return None if found is None else State(found.leader, frozenset(found.isr), found.leader_epoch)

    def replicas(self, topic: str) -> dict[int, list[int]]:
        found = self.image().topics.get(topic)
        return {} if found is None else {index: list(each.replicas) for index, each in found.partitions.items()}
