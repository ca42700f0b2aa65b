"""Creates, fills and reads topics inside the brokers. No request is sent, so no fault and no ACL applies."""

from __future__ import annotations  # `inspect.signature` must not evaluate the names that are imported late.

import contextlib
import os
from collections.abc import Iterable, Iterator, Sequence
from functools import partial
from typing import TYPE_CHECKING

from kstore.errors import NotEnoughReplicasError, OffsetOutOfRangeError, TopicAlreadyExistsError
from kstore.model import INTERNAL_TOPICS, NO_LEADER, TopicPartition
from kstore.testing.child.forwarding import Forwarding, forwarded
from kstore.testing.waiting import CLIENT_TIMEOUT_S, in_thread, poll, wait_for

# These are imported at their first use, because a stand-in, or a test that has only clients, needs few of them.
if TYPE_CHECKING:
    from kstore._native.batches.record import Record
    from kstore.cluster.image import ClusterImage
    from kstore.embedded.log import Log
    from kstore.embedded.message import Message
    from kstore.embedded.options import OptionValue
    from kstore.embedded.reading.isolation import Isolation
    from kstore.protocol import schema
    from kstore.replica.partition import Partition
    from kstore.testing.node import Node
    from kstore.testing.nodes import Nodes
    from kstore.testing.records import TopicRecord
    from kstore.testing.refusals import Refusals

BROKER_DEFAULT = -1
# The default batch.size of Java's producer.
BATCH_BYTES = 16 * 1024
# Upper bounds of the bytes around the records of a batch, and around each record and header.
BATCH_OVERHEAD, FIELD_OVERHEAD = 61, 32


class TopicHelpers(Forwarding):
    """The methods for topics that brokers and clusters share.

    Records are encoded and compared in the test's process, where its own classes are known.
    """

    def __init__(self, nodes: Nodes, refusals: Refusals) -> None:
        self._nodes = nodes
        self._refusals = refusals

    @property
    @forwarded
    def topics(self) -> dict[str, int]:
        """The number of partitions of each topic, without the internal ones."""
        found = self._nodes.image.topics
        return {name: len(found[name].partitions) for name in sorted(found.keys() - INTERNAL_TOPICS)}

    @forwarded
    def create_topic(
        self, topic: str, *, partitions: int = BROKER_DEFAULT, replicas: int = BROKER_DEFAULT, **options: OptionValue
    ) -> None:
        """Creates a topic. `options` are Kafka's topic keys, with `_` in place of `.`.

        Raises a KafkaError if the broker refuses, for example because the topic exists.
        """
        from kstore.cluster.topic_changes import TopicSize
        from kstore.embedded.options import topic_configs

        controller = self._nodes.controller
        catalog, tiering = controller.context.topics, controller.context.tiering
        configs = topic_configs(options, keep=False, has_store=tiering is not None)
        if tiering is not None:
            tiering.check_new_topic(topic, configs)

        def decide(image: ClusterImage) -> list[schema.Message]:
            creation = catalog.creation(image)
            creation.check_name(topic)
            creation.add(topic, TopicSize(partitions, replicas), assignments={}, configs=configs)
            return creation.records

        controller.host.run(catalog.change(decide))
        self._nodes.settle()

    def fill(self, topic: str, records: Iterable[object], *, partition: int | None = None) -> None:
        """Appends values or TopicRecords, and returns once consumers can read them. It creates the topic if necessary.

        If you give no partition, a record with a key goes to the partition that Java's producer would choose. Records
        without a key go to each partition in turn.
        """
        from kstore.embedded.message import Message
        from kstore.testing.records import as_records, header_bytes, to_bytes

        wanted = as_records(records)
        messages = [
            Message(to_bytes(each.value), to_bytes(each.key), header_bytes(each), each.timestamp_ms) for each in wanted
        ]
        self._fill(topic, messages, [each.partition if partition is None else partition for each in wanted])

    @forwarded
    def _fill(self, topic: str, messages: list[Message], partitions: list[int | None]) -> None:
        from kstore.embedded.partitioner import partition_of
        from kstore.testing.records import to_bytes

        if topic not in self._nodes.image.topics:
            with contextlib.suppress(TopicAlreadyExistsError):  # a client was faster
                self.create_topic(topic)
        count = len(wait_for(f"topic {topic!r}", lambda: self._nodes.image.topics.get(topic)).partitions)
        by_partition: dict[int, list[Message]] = {}
        for number, (index, message) in enumerate(zip(partitions, messages, strict=True)):
            if index is None:
                index = number % count if message.key is None else partition_of(to_bytes(message.key) or b"", count)
            by_partition.setdefault(index, []).append(message)
        for index in by_partition:
            self._check_writable(TopicPartition(topic, index))
        for index, of_partition in by_partition.items():
            self._append(TopicPartition(topic, index), of_partition)

    def _check_writable(self, key: TopicPartition) -> None:
        leader = self._nodes.leader(key)[1].leader
        if leader is not None and leader.is_under_min_isr:
            raise NotEnoughReplicasError(f"{key} has fewer running replicas than min.insync.replicas")

    def _append(self, key: TopicPartition, messages: list[Message]) -> None:
        node, replica = self._nodes.leader(key)
        log, config = _log_of(node, replica), replica.log.config
        for batch in _batches(messages, min(BATCH_BYTES, config.max_message_bytes, config.segment_bytes)):
            end_offset = log.extend(batch).stop
        wait_for(f"min.insync.replicas of {key} to have the records", lambda: replica.log.high_watermark >= end_offset)

    def fill_from(
        self,
        topic: str,
        path: str | os.PathLike[str],
        *,
        key: str | None = None,
        partition: int | None = None,
        encoding: str = "utf-8",
        delimiter: str | None = None,
        columns: Sequence[str] | None = None,
        has_header: bool = False,
    ) -> None:
        """Appends each line of a JSON Lines file, or each row of a CSV or TSV file as a JSON object.

        `key` names the field that becomes the record's key. If a line is invalid, the call writes nothing, and raises a
        ValueError that names the line.

        CSV is read as by `kstore produce -i csv`. `columns` names the columns of a file without a header.
        `has_header=True` confirms a header that looks like data, or lets `columns` replace the header.
        """
        from pathlib import Path

        from kstore.common.csv_rows import Layout
        from kstore.testing.record_files import SPELLING, read_records

        layout = Layout(SPELLING, delimiter, columns, has_header)
        self.fill(topic, read_records(Path(path), key, encoding, layout), partition=partition)

    @forwarded
    def archive(self, topic: str) -> None:
        """Moves all records of a tiered topic to remote storage now, so that consumers have to read them from there.

        Raises ValueError if the topic is not tiered, or has an open transaction.
        """
        from kstore.testing.archives import TieredPartition

        self._nodes.wait_for_markers()
        self._nodes.settle()
        for index in self._nodes.topic(topic).partitions:
            node, replica = self._nodes.leader(TopicPartition(topic, index))
            if replica.archive is None:
                raise ValueError(f"topic {topic!r} does not have remote.storage.enable=true")
            wait_for_followers(replica)
            TieredPartition(node, replica.archive).release_all()

    def read(
        self,
        topic: str,
        *,
        at_least: int = 0,
        partition: int | None = None,
        isolation: Isolation = "read_committed",
        timeout_s: float = CLIENT_TIMEOUT_S,
    ) -> list[TopicRecord]:
        """Returns all records of a topic, sorted by partition and offset.

        It first waits until there are `at_least` records, and raises AssertionError if that takes more than
        `timeout_s`.
        """
        __tracebackhide__ = True
        found = self._wait_for_records(topic, partition, isolation, at_least, timeout_s)
        if len(found) < at_least:
            text = f"{self._describe(topic, len(found))}, expected at least {at_least} within {timeout_s:g} s"
            raise self._failure(text, topic, isolation)
        return found

    def assert_topic(
        self,
        topic: str,
        expected: Iterable[object],
        *,
        ordered: bool = True,
        quiet_s: float = 0,
        partition: int | None = None,
        isolation: Isolation = "read_committed",
        timeout_s: float = CLIENT_TIMEOUT_S,
    ) -> None:
        """Asserts that a topic contains exactly the `expected` values or records.

        It waits up to `timeout_s` for the expected number of records, and then for another `quiet_s` to catch any extra
        record. If the records differ, it raises an AssertionError that shows the difference.
        """
        __tracebackhide__ = True
        from kstore.testing.comparison.difference import difference
        from kstore.testing.records import as_records

        wanted = as_records(expected)
        found = self._wait_for_records(topic, partition, isolation, len(wanted), timeout_s)
        if quiet_s:
            found = self._wait_for_records(topic, partition, isolation, len(wanted) + 1, quiet_s)
        if not found and not self._has_topic(topic):
            raise self._failure(self._describe(topic, 0), topic, isolation)
        if lines := difference(wanted, found, ordered=ordered):
            text = f"{self._describe(topic, len(found))}, expected {len(wanted)}:\n{lines}"
            raise self._failure(text, topic, isolation)

    read_async = in_thread(read)
    """The same as `read`, for use with `await`."""
    assert_topic_async = in_thread(assert_topic)
    """The same as `assert_topic`, for use with `await`."""

    @forwarded
    def _failure(self, text: str, topic: str, isolation: Isolation) -> AssertionError:
        """With the probable causes: open transactions and refused requests."""
        hidden = self._open_transactions(topic) if isolation == "read_committed" else ()
        return AssertionError("\n".join([text, *hidden, *self._refusals.lines(self._nodes.image.topics, topic)]))

    def _open_transactions(self, topic: str) -> Iterator[str]:
        known = self._nodes.image.topics.get(topic)
        for index, state in known.partitions.items() if known else ():
            if state.leader == NO_LEADER:
                continue
            node, replica = self._nodes.leader(TopicPartition(topic, index))
            log = _log_of(node, replica)
            offset = node.host.call_locked(partial(getattr, replica.log, "last_stable_offset"))
            if count := sum(1 for _ in log.read(offset, isolation="read_uncommitted")):
                records = f"{count} record{'' if count == 1 else 's'} of partition {index} from offset {offset} on"
                yield f'An open transaction hides {records}. Commit it, or pass isolation="read_uncommitted".'

    @forwarded
    def _has_topic(self, topic: str) -> bool:
        return topic in self._nodes.image.topics

    @forwarded
    def _describe(self, topic: str, count: int) -> str:
        if not self._has_topic(topic):
            return f"topic {topic!r} does not exist (the topics are {list(self.topics)})"
        return f"topic {topic!r} has {count} record{'' if count == 1 else 's'}"

    @forwarded
    def _wait_for_records(
        self, topic: str, partition: int | None, isolation: Isolation, count: int, timeout_s: float
    ) -> list[TopicRecord]:
        found: dict[int, list[TopicRecord]] = {}

        def has_enough() -> bool:
            # A missing topic is empty, because the tested code may be about to create it.
            if known := self._nodes.image.topics.get(topic):
                for index in known.partitions if partition is None else [partition]:
                    self._read_more(TopicPartition(topic, index), isolation, found.setdefault(index, []))
            return sum(map(len, found.values())) >= count

        self._nodes.wait_for_markers()
        poll(has_enough, timeout_s)
        return [record for index in sorted(found) for record in found[index]]

    def _read_more(self, key: TopicPartition, isolation: Isolation, records: list[TopicRecord]) -> None:
        from kstore.testing.records import TopicRecord

        node, replica = self._nodes.leader(key)
        wait_for_followers(replica)
        last_offset = records[-1].offset if records else None
        records += (
            TopicRecord(each.value, each.key, list(each.headers), each.timestamp, key.partition, each.offset)
            for each in _records_from(node, replica, 0 if last_offset is None else last_offset + 1, isolation)
        )


def _records_from(node: Node, replica: Partition, offset: int, isolation: Isolation) -> list[Record]:
    """Begins again if records leave the local log meanwhile."""
    while True:
        local_start, archived = replica.log.log_start_offset, list["Record"]()
        try:
            if (archive := replica.archive) is not None and offset < local_start:
                from kstore.testing.archives import TieredPartition

                archived += TieredPartition(node, archive).read(offset, local_start, isolation)
            return [*archived, *_log_of(node, replica).read(max(offset, local_start), isolation=isolation)]
        except OffsetOutOfRangeError:
            if replica.log.log_start_offset == local_start:
                raise


def _log_of(node: Node, replica: Partition) -> Log:
    from kstore._native.compression_types import NONE
    from kstore.embedded.log import Log

    return Log(node.host, replica, compression=NONE)


def _batches(messages: list[Message], max_bytes: int) -> Iterator[list[Message]]:
    """Splits the messages so that only a batch of one message can exceed `max_bytes`."""
    from kstore.embedded.message import pairs
    from kstore.testing.records import to_bytes

    batch: list[Message] = []
    filled = BATCH_OVERHEAD
    for message in messages:
        fields = [(message.key, message.value), *((name.encode(), value) for name, value in pairs(message.headers))]
        size = sum(FIELD_OVERHEAD + len(to_bytes(key) or b"") + len(to_bytes(value) or b"") for key, value in fields)
        if batch and filled + size > max_bytes:
            yield batch
            batch, filled = [], BATCH_OVERHEAD
        batch.append(message)
        filled += size
    yield batch


def wait_for_followers(replica: Partition) -> None:
    """Waits until the present records are committed, if enough replicas are in sync for that.

    The high watermark is behind after an append with acks=1, and on a new leader.
    """
    log, leader = replica.log, replica.leader
    end_offset = log.log_end_offset
    if leader is not None and not leader.is_under_min_isr:
        wait_for(f"the followers of {replica.topic_partition}", lambda: log.high_watermark >= end_offset)
