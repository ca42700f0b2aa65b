"""A standalone broker with a tiered topic `t`, and a directory store that a test can watch and break.

The background work runs when the test calls `settle`, and also by itself.
"""

import threading
import time
from collections import Counter

import pytest

from kstore.client.stores.archive_files import ArchiveFiles
from kstore.client.stores.directory import DirectoryStore
from kstore.client.stores.store import StoreError
from kstore.errors import KafkaStorageError
from kstore.model import TopicPartition
from kstore.protocol.messages.delete_records import DeleteRecordsRequest
from kstore.protocol.messages.incremental_alter_configs import IncrementalAlterConfigsRequest
from kstore.protocol.messages.list_offsets import ListOffsetsRequest
from kstore.server.remote import store_calls
from tests.fix_broker import TIMEOUT_S, batch, records_in
from tests.judge.java import wait_until

# Five batches of `value_of` fill a segment.
SEGMENT_BYTES = 900
TIERED = {
    "remote_storage_enable": "true",
    "local_retention_bytes": "0",
    "retention_ms": "-1",
    "segment_bytes": str(SEGMENT_BYTES),
    "file_delete_delay_ms": "0",
}
# The records are dated 1970, so with a real clock the broker would roll their segment at any check of idle logs.
NEVER_ROLLS_BY_AGE = {"segment_ms": str(100 * 365 * 24 * 60 * 60 * 1000)}


def value_of(offset):
    return b"%0100d" % offset


class WatchedStore:
    """Counts the calls. `fails` refuses a call, `loses_answer` carries it out first, and `holds` waits for `resume`.

    Each gets the name of the method and the key.
    """

    def __init__(self, path):
        self.inner = DirectoryStore(str(path))
        self.calls = Counter()
        self.resume = threading.Event()
        self.heal()

    def heal(self):
        self.fails = self.loses_answer = self.holds = lambda method, key: False

    def go_down(self):
        self.fails = lambda method, key: True

    def __getattr__(self, method):
        found = getattr(self.inner, method)
        if not callable(found):
            return found

        def call(*arguments):
            key = str(arguments[0]) if arguments else ""
            self.calls[method] += 1
            if self.holds(method, key):
                self.calls["held"] += 1
                self.resume.wait()
            if self.fails(method, key):
                raise StoreError(f"cannot {method} {key}: the store is down")
            result = found(*arguments)
            if self.loses_answer(method, key):
                raise StoreError(f"cannot {method} {key}: no response")
            return result

        return call


class TieredBroker:
    def __init__(self, start_broker, store, directory):
        self._start_broker, self.store, self.directory = start_broker, store, directory
        self.overrides = {"remote.log.storage.system.enable": "true", "rsm.config.url": store.address}
        self.broker = self.clock = None

    def start(self):
        """Stops the running broker first."""
        if self.broker is not None:
            self.broker.stop()
        self.broker = self._start_broker(self.directory, overrides=self.overrides, clock=self.clock)
        self.client = self.broker.connect()
        return self

    def create(self, partitions=1, **configs):
        if self.broker is None:
            self.start()
        defaults = TIERED | NEVER_ROLLS_BY_AGE if self.clock is None else TIERED
        self.topic_id = self.client.create_topic("t", partitions, **defaults | configs)
        cluster_id = self.broker.app.context.cluster_id
        self.files = ArchiveFiles(self.store.inner, cluster_id, TopicPartition("t", 0), self.topic_id)
        return self

    def fill(self, count, partition=0):
        """Appends one batch for each record. Its timestamp is 1000 plus its offset."""
        first = self.broker.call(lambda app: app.context.replicas.get("t", partition).log.log_end_offset)
        for offset in range(first, first + count):
            records = batch(value_of(offset), timestamp=1000 + offset)
            assert self.client.produce("t", records, partition=partition).base_offset == offset
        return self

    def settle(self):
        self.broker.run(lambda app: app.tasks.do_all_that_is_due())
        return self

    def look(self, at):
        """Calls `at` with the first partition, on the broker's loop."""
        return self.broker.call(lambda app: at(app.context.replicas.get("t", 0)))

    @property
    def local_start(self):
        return self.look(lambda partition: partition.log.log_start_offset)

    @property
    def alarms(self):
        return {kind.name: text for kind, text in self.look(lambda partition: partition.archive.alarms()).items()}

    @property
    def manifest(self):
        return self.files.require_manifest()

    @property
    def objects(self):
        return [self.directory.parent / "store" / key for _, key in self.files.list_objects()]

    def fetch(self, offset, **options):
        """Repeats the fetch until it has records or an error."""
        deadline = time.monotonic() + TIMEOUT_S
        while time.monotonic() < deadline:
            result = self.client.fetch("t", offset, **{"max_wait_ms": 50, "min_bytes": 1} | options)
            if result.error_code or result.records:
                return result
        raise AssertionError(f"no answer for offset {offset}")

    def read(self, offset=0, **options):
        """The offsets of all records from `offset` on, whose values it checks. It retries as a consumer does."""
        offsets = []

        def is_at_end():
            position = offsets[-1] + 1 if offsets else offset
            result = self.fetch(position, **options)
            assert result.error_code in (0, KafkaStorageError.code)
            records = [each for each in records_in(result.records or b"") if each.offset >= position]
            assert all(each.value == value_of(each.offset) for each in records)
            offsets.extend(each.offset for each in records)
            return records and offsets[-1] + 1 == result.high_watermark

        wait_until(is_at_end, timeout=TIMEOUT_S, what="all records", interval=0)
        return offsets

    def list_offset(self, timestamp):
        """The error code and the offset."""
        asked = [ListOffsetsRequest.ListOffsetsPartition(partition_index=0, timestamp=timestamp)]
        topics = [ListOffsetsRequest.ListOffsetsTopic(name="t", partitions=asked)]
        (result,) = self.client.ask(ListOffsetsRequest(replica_id=-1, topics=topics), 11).topics[0].partitions
        return result.error_code, result.offset

    def delete_records(self, offset):
        """The error code and the low watermark."""
        asked = [DeleteRecordsRequest.DeleteRecordsPartition(partition_index=0, offset=offset)]
        topics = [DeleteRecordsRequest.DeleteRecordsTopic(name="t", partitions=asked)]
        (result,) = self.client.ask(DeleteRecordsRequest(topics=topics, timeout_ms=20_000), 2).topics[0].partitions
        return result.error_code, result.low_watermark

    def alter(self, **configs):
        """Returns the message of a refusal. The value None removes a key."""
        kind = IncrementalAlterConfigsRequest
        changes = [
            kind.AlterableConfig(name=key.replace("_", "."), config_operation=int(value is None), value=value)
            for key, value in configs.items()
        ]
        resource = kind.AlterConfigsResource(resource_type=2, resource_name="t", configs=changes)
        (result,) = self.client.ask(kind(resources=[resource]), 1).responses
        return result.error_message if result.error_code else None


@pytest.fixture
def tiered(start_broker, tmp_path, monkeypatch):
    store = WatchedStore(tmp_path / "store")
    monkeypatch.setattr(store_calls, "open_store", lambda *_, **__: store)
    yield TieredBroker(start_broker, store, tmp_path / "data")
    store.resume.set()
