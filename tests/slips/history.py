"""Compacted, transactional and tiered topics, and a model of what a consumer with `read_committed` finds in them."""

from contextlib import suppress
from copy import deepcopy
from itertools import count, islice
from typing import NamedTuple

from confluent_kafka import Consumer, ConsumerGroupTopicPartitions, KafkaError, Producer, TopicPartition
from confluent_kafka.admin import AdminClient

from kstore.cli.repair.stored import stored_logs
from kstore.client.stores.initializing import initialize
from kstore.client.stores.opening import open_store
from tests.chaos.cluster import eventually
from tests.slips.site import ALONE, Broker, Site
from tests.zk.zk_brokers import bootstrap, create_topic, wait_for_isr

COMPACTED = {"cleanup_policy": "compact", "max_compaction_lag_ms": "200", "delete_retention_ms": "200"}
TIERED = {"remote_storage_enable": "true", "local_retention_bytes": "0", "file_delete_delay_ms": "0"}
# A segment of the tiered topic holds one such record, so the tail is its last record.
TIERED_VALUE_BYTES = 1500
DELETED, ABORTED = b"deleted key", b"aborted record"


class Model(NamedTuple):
    table: dict[bytes, bytes]
    events: list[bytes]
    group_offset: int


class History:
    """Each transaction writes to the compacted topic `table` and to `events`, and commits an offset of a group."""

    def __init__(self, site: Site) -> None:
        self.site = site
        self.table, self.events, self.group = (f"{site.topic}.{name}" for name in ("table", "events", "group"))
        self.tiered = f"{site.topic}.tiered"
        self.topics = self.table, self.events, self.tiered
        self.model = Model({}, [], -1)
        # They are not in the model, because a restore does not take the archive back in time.
        self.tiered_keys: list[bytes] = []
        self._written = count()
        cluster_id = AdminClient(self._config()).list_topics(timeout=30).cluster_id
        if site.kind != ALONE:
            initialize(open_store(site.victim.overrides["rsm.config.url"]), cluster_id)
        replicas = [each.id for each in site.brokers]
        create_topic(site.running, self.table, [replicas], **COMPACTED)
        create_topic(site.running, self.events, [replicas])
        create_topic(site.running, self.tiered, [replicas], **TIERED)
        self.wait_until_in_sync()
        self._producer: Producer | None = None
        # This creates the topic of the groups. librdkafka may wait for ever if a transaction has to do that.
        assert self.served() == self.model

    def _config(self) -> dict[str, object]:
        return {"bootstrap.servers": bootstrap(self.site.running), "log_level": 0, "retry.backoff.ms": 20}

    def _begin(self, records: dict[bytes, bytes | None]) -> Producer:
        """A new producer, which aborts the open transaction of its predecessor."""
        self._producer = producer = Producer(self._config() | {"transactional.id": self.group})
        producer.init_transactions(60)
        producer.begin_transaction()
        for key, value in records.items():
            producer.produce(self.table, value, key, partition=0)
            producer.produce(self.events, key, partition=0)
        assert producer.flush(60) == 0
        return producer

    def commit(self, records: dict[bytes, bytes | None]) -> None:
        producer, reader = self._begin(records), Consumer(self._config() | {"group.id": self.group})
        events = self.model.events + list(records)
        offsets = [TopicPartition(self.events, 0, len(events))]
        producer.send_offsets_to_transaction(offsets, reader.consumer_group_metadata(), 60)
        producer.commit_transaction(60)
        reader.close()
        table = {key: value for key, value in (self.model.table | records).items() if value is not None}
        self.model = Model(table, events, len(events))

    def extend_archive(self) -> None:
        """Writes to the tiered topic, and waits until all records but the last one are only in the archive."""
        producer = Producer(self._config() | {"batch.num.messages": 1, "enable.idempotence": True})
        for number in islice(self._written, 3):
            self.tiered_keys.append(key := b"%d" % number)
            producer.produce(self.tiered, bytes(TIERED_VALUE_BYTES), key, partition=0)
        assert producer.flush(60) == 0

        def base_offsets() -> list[list[int]]:
            directories = [each.partition_directory(self.tiered) for each in self.site.running]
            return [[int(path.stem) for path in each.glob("*.log")] for each in directories]

        eventually(base_offsets, wanted=lambda found: [len(self.tiered_keys) - 1] in found, timeout=60, what="released")

    def go_back_to(self, model: Model) -> None:
        """The tiered topic loses only its tail."""
        self.model = model
        self.tiered_keys.pop()

    def write_first_part(self) -> Model:
        """Leaves a key that will be deleted, and an open transaction that will be aborted. Returns the model."""
        self.extend_archive()
        self.commit({b"kept": b"old", b"changed": b"old", DELETED: b"old"})
        self._begin({ABORTED: b"never committed"})
        return deepcopy(self.model)

    def write_second_part(self) -> None:
        self.commit({b"changed": b"new", b"added": b"new", DELETED: None})
        self.extend_archive()

    def wait_until_compacted(self) -> None:
        """No running broker has a trace of the deleted key and of the aborted transaction then."""

        def is_compacted(broker: Broker) -> bool:
            with suppress(FileNotFoundError):
                (log,) = stored_logs(str(broker.partition_directory(self.table))).values()
                keys = {record.key for batch in log.batches(0) for record in batch.records()}
                return keys.isdisjoint({DELETED, ABORTED, bytes(4)})  # the last one is that of an abort marker
            return False

        eventually(lambda: [is_compacted(each) for each in self.site.running], wanted=all, timeout=60, what="compacted")

    def wait_until_in_sync(self) -> None:
        for topic in self.topics:
            wait_for_isr(self.site.running, topic, {each.id for each in self.site.brokers}, timeout=60)

    def _read(self, topic: str) -> list[tuple[bytes, bytes | None]]:
        consumer = Consumer(self._config() | {"group.id": "none", "enable.partition.eof": True})
        consumer.assign([TopicPartition(topic, 0, -2)])
        found = []
        while (message := consumer.poll(60)).error() is None:
            found.append((message.key(), message.value()))
        consumer.close()
        assert message.error().code() == KafkaError._PARTITION_EOF
        return found

    def served(self) -> Model:
        table = {key: value for key, value in dict(self._read(self.table)).items() if value is not None}
        admin = AdminClient(self._config())
        asked = admin.list_consumer_group_offsets([ConsumerGroupTopicPartitions(self.group)], require_stable=True)
        offsets = [each.offset for each in asked[self.group].result(60).topic_partitions]
        return Model(table, [value or b"" for _, value in self._read(self.events)], max(offsets, default=-1))

    def assert_served_as_in_model(self) -> None:
        """One more transaction shows that the coordinators work, and that no transaction hangs."""
        self.commit({b"last": b"%d" % len(self.model.events)})
        eventually(self.served, wanted=self.model.__eq__, timeout=20, what=f"not {self.model}")
        self.extend_archive()
        assert [key for key, _ in self._read(self.tiered)] == self.tiered_keys
