"""A story with the members of a share group, which accept, release and reject records, and leave with some.

Two promises are checked: each acknowledged record is accepted or gets a dead letter, and none returns after its
acceptance was confirmed. A leader that is cut off can still hand out records, as in Kafka, but it cannot confirm
anything. So such deliveries are only counted.
"""

import random
import time
from collections import Counter
from collections.abc import Collection, Sequence
from contextlib import suppress
from typing import NamedTuple

from confluent_kafka import AcknowledgeType, KafkaException, Message, ShareConsumer

from kstore.cli.clients.pool import Pool
from kstore.cli.clients.survey import Survey
from kstore.cli.inspection.groups import read_groups
from tests.chaos.cluster import Cluster, eventually
from tests.chaos.history import History
from tests.chaos.load import LibrdkafkaProducer, Where, Worker, read_everything
from tests.chaos.story import SHOWN_ANOMALIES, Report, Story
from tests.fix_broker import Client
from tests.judge.kafka import KafkaBroker
from tests.server.shares.share_clients import configure, letters

WITH_ZOOKEEPER = {"group.coordinator.rebalance.protocols": "classic,share"}
MAX_DELIVERIES = 10
ACCEPT, RELEASE, REJECT = AcknowledgeType.ACCEPT, AcknowledgeType.RELEASE, AcknowledgeType.REJECT


class Delivery(NamedTuple):
    value: bytes
    count: int
    answer: AcknowledgeType | None  # None if the member has left instead
    asked_s: float  # the fetch was sent after it
    confirmed_s: float | None


def is_poison(value: bytes) -> bool:
    return b"777:" in value


class ShareMember(Worker):
    def __init__(self, history: History, name: str, where: Where, deliveries: list[Delivery]) -> None:
        super().__init__(history, name, where)
        self._deliveries = deliveries
        self._random = random.Random(f"{where.topic} {name}")

    def work(self) -> None:
        config = {"bootstrap.servers": self.where.bootstrap, "group.id": self.where.topic, "log_level": 0}
        config |= {"share.acknowledgement.mode": "explicit", "socket.timeout.ms": 10_000, "max.poll.records": 50}
        while not self.stopping.is_set():
            with suppress(KafkaException), ShareConsumer(config) as consumer:
                consumer.subscribe([self.where.topic])
                self._consume(consumer)

    def _consume(self, consumer: ShareConsumer) -> None:
        asked_s = time.monotonic()
        while not self.stopping.wait(0.05):
            if not (messages := list(consumer.poll(0.5))):
                continue
            received_s, leaves = time.monotonic(), self._random.random() < 0.005
            answers = [None if leaves else self._answer(consumer, each) for each in messages]
            confirmed: dict[int, float] = {}
            with suppress(KafkaException):
                results = consumer.commit_sync(10)
                confirmed = {each.partition: time.monotonic() for each, error in results.items() if error is None}
            self._deliveries += [
                Delivery(each.value(), each.delivery_count(), answer, asked_s, confirmed.get(each.partition()))
                for each, answer in zip(messages, answers, strict=True)
            ]
            if leaves:
                return
            asked_s = received_s

    def _answer(self, consumer: ShareConsumer, message: Message) -> AcknowledgeType:
        weights = (0, 1, 0) if is_poison(message.value()) else (94, 5, 1)
        [answer] = self._random.choices((ACCEPT, RELEASE, REJECT), weights)
        consumer.acknowledge(message, answer)
        return answer


def returns_after_acceptance(deliveries: Sequence[Delivery]) -> list[Delivery]:
    accepted_s: dict[bytes, float] = {}
    for each in deliveries:
        if each.answer == ACCEPT and each.confirmed_s is not None:
            accepted_s.setdefault(each.value, each.confirmed_s)
    return [each for each in deliveries if each.asked_s > accepted_s.get(each.value, each.asked_s)]


def share_anomalies(values: Collection[bytes], deliveries: Sequence[Delivery], dead: Collection[bytes]) -> list[str]:
    accepted = {each.value for each in deliveries if each.answer == ACCEPT}
    skipped = [f"skipped: {value!r}" for value in values if value not in accepted and value not in dead]
    return skipped + [f"returned: {each}" for each in returns_after_acceptance(deliveries) if each.confirmed_s]


class ShareStory(Story):
    def __init__(
        self, cluster: Cluster, topic: str, *, partitions: int = 3, configs: dict[str, str] | None = None
    ) -> None:
        self.deliveries: list[Delivery] = []
        self.counts = Counter[str]()
        self._letters = Where(cluster.bootstrap, f"dlq.{topic}", 1)
        super().__init__(cluster, topic, partitions=partitions, load=self._load, configs=configs)

    def _load(self, history: History, where: Where) -> list[Worker]:
        members = [ShareMember(history, f"member-{number}", where, self.deliveries) for number in range(4)]
        return [LibrdkafkaProducer(history, "jobs", where, idempotent=True, per_second=100), *members]

    def start(self) -> None:
        enabled = {"errors.deadletterqueue.group.enable": "true"}
        self.cluster.create_topic(self._letters.topic, assignment=[sorted(self.cluster.brokers)], configs=enabled)
        configs = {
            "share.auto.offset.reset": "earliest",
            "share.delivery.count.limit": MAX_DELIVERIES,
            "errors.deadletterqueue.topic.name": self._letters.topic,
            "errors.deadletterqueue.copy.record.enable": "true",
        }
        with Client(self.cluster.brokers[1].clients_port) as client:
            assert configure(client, self.topic, configs) == "NONE"
        super().start()
        # Before any fault, because later a Kafka leader is excused for missing letters.
        count = self.where.partitions
        eventually(self._partitions_with_letters, wanted=count.__eq__, timeout=90, what="each leader writes letters")

    def _partitions_with_letters(self) -> int:
        with Client(self.cluster.brokers[self.cluster.leader(self._letters.topic) or 1].clients_port) as client:
            return len({headers["__dlq.errors.partition"] for _, _, headers in letters(client, self._letters.topic)})

    def _lags(self) -> list[int]:
        with Pool(self.cluster.bootstrap, 30) as pool:
            group = read_groups(Survey(pool)).get(self.topic)
        return [] if group is None else list(group.share_lags.values())

    def _let_readers_come_to_the_end(self) -> None:
        finished = [0] * self.where.partitions
        eventually(self._lags, wanted=finished.__eq__, timeout=2 * self.recovery_s, what="the share group has no lag")

    def _judge(self, recovered: float) -> Report:
        read_everything(read := History(), "letters", self._letters)
        dead = {record.value for poll in read.polls for record in poll.records}
        self.counts.update(records=len(self.history.acked), deliveries=len(self.deliveries), letters=len(dead))
        self.counts["returns from old leaders"] = len(returns_after_acceptance(self.deliveries))
        values = [send.value for send in self.history.acked]
        accepted = {each.value for each in self.deliveries if each.answer == ACCEPT}
        self.counts["failed without a letter"] = len(set(values) - accepted - dead)
        if any(isinstance(each.server, KafkaBroker) for each in self.cluster.brokers.values()):
            # Kafka gives a letter up after a few tries.
            dead |= {each.value for each in self.deliveries if each.answer == REJECT or each.count >= MAX_DELIVERIES}
        found = share_anomalies(values, self.deliveries, dead)
        assert not found, f"{len(found)} anomalies\n" + "\n".join(found[:SHOWN_ANOMALIES])
        return super()._judge(recovered)
