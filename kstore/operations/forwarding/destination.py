"""One connection of a forwarder to its topic, from the initialization of the producer to its first error.

Each forwarder has a compacted topic for its position, named like its transactional id. With a shared one, it would have
to read the positions of all others over its slow link, and to wait for their transactions.
"""

import logging
import math
from collections.abc import Mapping, Sequence
from contextlib import closing, suppress
from time import monotonic
from typing import NamedTuple
from zlib import crc32

from confluent_kafka import (
    Consumer,
    KafkaError,
    KafkaException,
    Message,
    Producer,
    ThrottleEvent,
    TopicCollection,
    TopicPartition,
)
from confluent_kafka.admin import AdminClient, BrokerMetadata, ConfigResource, NewTopic, TopicMetadata

from kstore._native.batches.record import Record
from kstore.common.rate_limited_logger import RateLimitedLogger
from kstore.errors import ForwardError
from kstore.operations.forwarding.clients import STEP_S, WAITING, AttemptFailedError, ClientConfig, Clients, SetupError
from kstore.operations.forwarding.origin import Portion
from kstore.operations.forwarding.position import Landmark, Position, checksum_of, parse_position

_rarely = RateLimitedLogger(logging.getLogger(__name__), seconds=3600)

POSITION_KEY = b"position"
POSITION_SETTINGS = {
    "cleanup.policy": "compact",
    "segment.ms": str(4 * 3600 * 1000),
    # The response then tells the destination's time, and a wrong clock of the source does no harm.
    "message.timestamp.type": "LogAppendTime",
}
# The position is searched among so many offsets at the end of its topic, and then among so many times more.
FIRST_SEARCH = 8
LANDMARKS_S = 20
# A transaction is given up if a quota delays one of its requests beyond this time, because it holds up the readers.
LONGEST_THROTTLED_S = 11
MAX_BATCH_BYTES = 1_000_000
# A batch can grow if the broker compresses it again.
BATCH_SHARE = 0.9
REFUSALS = (
    "INVALID_RECORD",
    "INVALID_TIMESTAMP",
    "MSG_SIZE_TOO_LARGE",
    "RECORD_LIST_TOO_LARGE",
)
PRODUCER_CONFIG: ClientConfig = {
    # gzip needs half as much CPU time again for the whole command, and lz4 needs more of the link.
    "compression.type": "zstd",
    "partitioner": "murmur2_random",
    "linger.ms": 20,
    # The broker decides which records are too large.
    "message.max.bytes": 100_000_000,
}


class RefusedError(Exception):
    """The destination does not take one of the records, and the transaction is not committed."""


class ThrottledError(Exception):
    """A quota would keep the transaction open for too long, so it is not committed."""


class LossError(Exception):
    """The destination has lost a record that it had acknowledged."""


class Rules(NamedTuple):
    """What the forwarder has to know of its topic."""

    partitions: int
    batch_bytes: int
    # The age at which a record is deleted, by its own timestamp. -1 without such a limit.
    retention_ms: int
    is_compacted: bool
    topic_id: str


class Destination:
    """Its methods raise as those of `Clients`."""

    def __init__(self, clients: Clients, topic: str, transactional_id: str) -> None:
        self._clients = clients
        self._topic = topic
        self._position_topic = transactional_id
        self._producer: Producer | None = None
        self._is_in_transaction = False
        self.cluster_id: str | None = None
        self.brokers: list[str] = []
        # Its callbacks fill these with the last acknowledged record by topic and partition, and with the errors.
        self._delivered: dict[tuple[str | None, int | None], Message] = {}
        self._failures: list[KafkaError] = []
        # The time until which each broker takes no further records, because of a quota.
        self._throttles: dict[int, float] = {}

    @property
    def throttled_until_s(self) -> float:
        return max(self._throttles.values(), default=0.0)

    def open(self, transaction_timeout_s: float) -> None:
        """Ends the transaction that an earlier producer has left open, and fences that producer."""
        self.timeout_s = transaction_timeout_s
        self._rules = self._prepare_topics()
        delivered, failures, throttles = self._delivered, self._failures, self._throttles

        def on_throttle(event: ThrottleEvent) -> None:
            if event.throttle_time > 0:
                throttles[event.broker_id] = monotonic() + event.throttle_time

        def on_delivery(error: KafkaError | None, message: Message) -> None:
            if error is None:
                delivered[message.topic(), message.partition()] = message
            else:
                failures.append(error)

        config = {
            **PRODUCER_CONFIG,
            "transactional.id": self._position_topic,
            "transaction.timeout.ms": round(1000 * transaction_timeout_s),
            "batch.size": self._rules.batch_bytes,
            "on_delivery": on_delivery,
            "throttle_cb": on_throttle,
        }
        producer = self._producer = self._clients.producer(config)
        self._clients.wait(producer, producer.init_transactions)
        for topic in (self._topic, self._position_topic):  # Otherwise the first record waits for a timer.
            self._clients.ask(producer.list_topics, topic)
        producer.poll(0)
        self._clients.forget_errors()

    def is_disturbed(self) -> bool:
        """True if a connection has failed. Only a new producer fences a request that may still be on its way."""
        assert self._producer is not None
        with suppress(KafkaException):
            self._producer.poll(0)
            return self._clients.has_errors
        return True

    def close(self) -> None:
        """An open transaction would hold back the readers of the topic until its timeout."""
        producer, self._producer = self._producer, None
        if producer is not None and self._is_in_transaction:
            with suppress(KafkaException):
                producer.abort_transaction(4 * STEP_S)

    # --- the topics ---

    def _prepare_topics(self) -> Rules:
        admin = self._clients.admin()
        own = self._settings_of(admin, self._position_topic)
        found = self._find_topic(admin)
        if (settings := self._settings_of(admin, self._topic)) is None:
            raise AttemptFailedError(f"the topic {self._topic} is not ready")
        if own is None:
            new = NewTopic(self._position_topic, 1, len(found.partitions[0].replicas), config=POSITION_SETTINGS)
            if error := self._clients.error_of(admin, admin.create_topics([new])[self._position_topic]):
                raise self._clients.explained(error)
        elif (policy := own["cleanup.policy"]) != "compact":
            raise ForwardError(
                f"the topic {self._position_topic} has cleanup.policy={policy}, which would delete the forwarder's"
                " position: set it to compact"
            )
        limit = min(int(settings[key]) for key in ("max.message.bytes", "segment.bytes") if key in settings)
        expires = "delete" in settings["cleanup.policy"] and settings["message.timestamp.type"] == "CreateTime"
        batch_bytes = max(1, min(int(BATCH_SHARE * limit), MAX_BATCH_BYTES))
        retention_ms = int(settings["retention.ms"]) if expires else -1
        is_compacted = "compact" in settings["cleanup.policy"]
        return Rules(len(found.partitions), batch_bytes, retention_ms, is_compacted, self._read_topic_id(admin))

    def _read_topic_id(self, admin: AdminClient) -> str:
        """Empty for a broker that has no ids."""
        future = admin.describe_topics(TopicCollection([self._topic]))[self._topic]
        if error := self._clients.error_of(admin, future):
            raise self._clients.explained(error)
        topic_id = future.result().topic_id
        return str(topic_id) if topic_id and topic_id.get_most_significant_bits() else ""

    def _find_topic(self, admin: AdminClient) -> TopicMetadata:
        """The request creates the topic if the broker does that for producers."""
        for _ in range(5):
            cluster = self._clients.ask(admin.list_topics, self._topic)
            self.cluster_id, topic = cluster.cluster_id, cluster.topics[self._topic]
            self.brokers = [_address_of(each) for each in cluster.brokers.values()]
            if topic.error is None and topic.partitions:
                return topic
            self._clients.pause()
        if topic.error is not None and topic.error.name() == "UNKNOWN_TOPIC_OR_PART":
            raise SetupError("there is no such topic: create it with `kstore topics create`")
        raise self._clients.explained(topic.error or KafkaError(KafkaError.LEADER_NOT_AVAILABLE))

    def _settings_of(self, admin: AdminClient, topic: str) -> Mapping[str, str] | None:
        """None if the topic does not exist."""
        (future,) = admin.describe_configs([ConfigResource("topic", topic)]).values()
        if (error := self._clients.error_of(admin, future)) is None:
            return {key: entry.value for key, entry in future.result().items()}
        if error.name() == "UNKNOWN_TOPIC_OR_PART":
            return None
        if error.name() == "TOPIC_AUTHORIZATION_FAILED":
            raise ForwardError(f"the forwarder needs the permissions Read, Write and DescribeConfigs on {topic}")
        raise self._clients.explained(error)

    # --- the position ---

    def read_position(self) -> Position | None:
        """None before the first transaction."""
        with (
            closing(self._clients.consumer("read_uncommitted")) as everything,
            closing(self._clients.consumer("read_committed")) as committed,
        ):
            content = self._last_committed(committed, self._offsets_of(everything, self._position_topic, 0))
        try:
            return None if content is None else parse_position(content)
        except ValueError as error:
            raise ForwardError(f"the last record of {self._position_topic} is not a position: {error}") from None

    def check_losses(self, position: Position | None) -> None:
        """Raises LossError."""
        # Under a quota, the position of the first records has no landmark.
        has_sent = position is not None and (position.landmarks or position.place.record_offset >= 0)
        if position is not None and has_sent and position.topic_id not in ("", self._rules.topic_id):
            raise LossError(f"{self._topic} was deleted and created again")
        if position is not None and position.landmarks:
            with closing(self._clients.consumer("read_uncommitted")) as consumer:
                self._check_landmarks(consumer, position.landmarks)
        self._clients.forget_errors()  # The consumers may have tried a dead broker, and the producer has sent nothing.

    def _offsets_of(self, consumer: Consumer, topic: str, partition: int) -> range:
        return range(*self._clients.ask(consumer.get_watermark_offsets, TopicPartition(topic, partition)))

    def _last_committed(self, consumer: Consumer, offsets: range) -> bytes | None:
        count, found = FIRST_SEARCH, None
        self._offsets_of(consumer, self._position_topic, 0)  # Otherwise its first fetch waits for a timer.
        while offsets:
            consumer.assign([TopicPartition(self._position_topic, 0, offsets[-count:].start)])
            while (message := self._next_message(consumer)).error() is None:
                found = message.value() or b""
            if (message.offset() or 0) < offsets.stop:
                raise AttemptFailedError(
                    f"{self._position_topic} has an open transaction of another forwarder, or one that hangs"
                )
            if found is not None or count >= len(offsets):
                break
            count *= FIRST_SEARCH
        return found

    def _check_landmarks(self, consumer: Consumer, landmarks: Sequence[Landmark]) -> None:
        for landmark in landmarks:
            exists = landmark.partition < self._rules.partitions
            if not exists or landmark.offset >= self._offsets_of(consumer, self._topic, landmark.partition).stop:
                raise self._loss_of(landmark)
        # A fetch returns a whole batch, for which a slow link may need longer than any connection lasts.
        self._clients.allow(LANDMARKS_S)
        with suppress(AttemptFailedError):
            for landmark in reversed(landmarks):
                if self._is_replaced(consumer, landmark):
                    raise self._loss_of(landmark)

    def _is_replaced(self, consumer: Consumer, landmark: Landmark) -> bool:
        """Retention and compaction may have removed the record, but nothing else may have taken its offset."""
        partition, offset, checksum = landmark
        if offset not in self._offsets_of(consumer, self._topic, partition):
            return False
        consumer.assign([TopicPartition(self._topic, partition, offset)])
        message = self._next_message(consumer)
        consumer.unassign()
        if message.error() is None and message.offset() == offset:
            return checksum_of(message.key(), message.value()) != checksum
        return not self._rules.is_compacted  # The marker of a transaction has the offset.

    def _loss_of(self, landmark: Landmark) -> LossError:
        partition, offset, _ = landmark
        return LossError(f"{self._topic}-{partition} no longer has the record that it got at offset {offset}")

    def _next_message(self, consumer: Consumer) -> Message:
        """A record, or the end of the partition."""
        while True:
            self._clients.check()
            if (message := consumer.poll(STEP_S)) is None:
                continue
            if (error := message.error()) is None or error.name() == "_PARTITION_EOF":
                return message
            if error.name() not in (*WAITING, "GROUP_AUTHORIZATION_FAILED"):  # It does not use its group.
                raise self._clients.explained(error)

    # --- transactions ---

    def send(self, portion: Portion, position: Position, *, is_throttled: bool = False) -> Position:
        """Commits the records with the position after them, which it returns.

        A quota delays the request after the records, but not the commit. So if the forwarder `is_throttled`, the
        position goes first, and only the next one has the new landmarks.

        Raises RefusedError, LossError, ThrottledError.
        """
        producer = self._producer
        assert producer is not None
        self._delivered.clear()
        self._clients.allow(self.timeout_s)
        if not position.landmarks:
            keyless = crc32(self._position_topic.encode()) % self._rules.partitions
            position = position._replace(keyless_partition=keyless)
        position = position._replace(topic_id=self._rules.topic_id)
        try:
            producer.begin_transaction()
            self._is_in_transaction = True
            if is_throttled:
                self._write_position(producer, position.moved(portion.place, ()))
            is_smallest = len(portion.records) <= is_throttled
            limit_s = math.inf if is_smallest else monotonic() + LONGEST_THROTTLED_S
            self._produce(producer, portion.records, position.keyless_partition)
            self._flush(producer, limit_s)
            position = position.moved(portion.place, self._landmarks_after(position))
            if not is_throttled:
                self._check_throttle(limit_s)
                self._write_position(producer, position)
        except KafkaException as error:
            raise self._explained(error.args[0]) from None
        except SystemError as error:  # confluent-kafka calls `on_delivery` while it raises a fatal error.
            raise AttemptFailedError(f"the producer has failed: {error.__cause__}") from error
        self._warn_of_age(portion.records, now_ms=self._delivered[self._position_topic, 0].timestamp()[1])
        self._clients.wait(producer, producer.commit_transaction)
        self._is_in_transaction = False
        return position

    def _produce(self, producer: Producer, records: list[Record], keyless: int) -> None:
        """Records without a key share one partition, so that they keep their order too."""
        produce, topic = producer.produce, self._topic
        for record in records:
            key, timestamp, headers = record.key, record.timestamp, record.headers
            if timestamp == 0:
                timestamp = 1
                _rarely.log(topic, logging.WARNING, "%s: the timestamp 0 becomes 1, as librdkafka cannot send 0", topic)
            if headers and any("\0" in name for name, _ in headers):
                raise RefusedError("librdkafka cannot send a header whose name contains a NUL")
            produce(topic, record.value, key, keyless if key is None else -1, None, None, timestamp, list(headers))

    def _write_position(self, producer: Producer, position: Position) -> None:
        producer.produce(self._position_topic, position.encode(), POSITION_KEY, 0)
        self._flush(producer)

    def _check_throttle(self, limit_s: float) -> None:
        if self.throttled_until_s > limit_s:
            raise ThrottledError

    def _flush(self, producer: Producer, throttle_limit_s: float = math.inf) -> None:
        while producer.flush(STEP_S) and not self._failures:
            self._clients.check()
            self._check_throttle(throttle_limit_s)
        if self._failures:
            # After the first error the client drops all other records, with errors of its own.
            raise self._explained(min(self._failures, key=lambda error: error.name().startswith("_")))

    def _explained(self, error: KafkaError) -> Exception:
        error = next((each for each in self._failures if each.name() in REFUSALS), error)
        if error.name() == "INVALID_TIMESTAMP":
            keys = "message.timestamp.after.max.ms or message.timestamp.before.max.ms"
            return RefusedError(f"its timestamp is beyond the topic's {keys}, so a clock may be wrong")
        return RefusedError(error.str()) if error.name() in REFUSALS else self._clients.explained(error)

    def _landmarks_after(self, position: Position) -> list[Landmark]:
        """The client knows no offset for some records that it had to send twice."""
        found = [
            Landmark(partition or 0, offset, checksum_of(message.key(), message.value()))
            for (topic, partition), message in self._delivered.items()
            if topic == self._topic and (offset := message.offset()) is not None and offset >= 0
        ]
        earlier = {each.partition: each.offset for each in position.landmarks}
        for partition, offset, _ in found:
            if offset <= earlier.get(partition, -1):
                raise LossError(f"{self._topic}-{partition} has given offset {offset} to a second record")
        return found

    def _warn_of_age(self, records: list[Record], now_ms: int) -> None:
        retention_ms = self._rules.retention_ms
        expired = (each for each in records if 0 <= each.timestamp < now_ms - retention_ms)
        if retention_ms >= 0 and (old := next(expired, None)) is not None:
            line = "%s: its retention.ms=%d may soon delete the old records that are sent, offset=%d timestamp=%d"
            topic = self._topic
            _rarely.log((topic, "old"), logging.WARNING, line, topic, retention_ms, old.offset, old.timestamp)


def _address_of(broker: BrokerMetadata) -> str:
    host = str(broker.host)
    return f"[{host}]:{broker.port}" if ":" in host else f"{host}:{broker.port}"
