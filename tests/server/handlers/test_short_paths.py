"""The short paths of Produce and Fetch give the same responses as the general paths, byte for byte.

Each test is a story that is told twice to the same broker, on two topics: with the short paths, and without them. All
bytes that the broker sends are compared, with topic names, topic ids and session ids replaced, and so are the counters
of the topic.
"""

import time
from collections import Counter
from itertools import count

import pytest

from kstore._native.batches.batch import iter_batches
from kstore._native.codec.produce_fetch import decode_produce
from kstore.log.partition.append import COORDINATOR
from kstore.log.partition.partition_log import PartitionLog
from kstore.model import TopicPartition
from kstore.protocol.api_keys import FETCH, PRODUCE
from kstore.protocol.messages.delete_records import DeleteRecordsRequest
from kstore.protocol.messages.delete_topics import DeleteTopicsRequest
from kstore.replica import leader
from kstore.server.dispatch import APIS
from kstore.server.handlers import fetch, produce
from kstore.server.topic_stats import COUNTERS
from tests.fix_broker import Client, batch, fetch_request, produce_request
from tests.log.build import marker
from tests.server.transactions.test_transactions import TransactionalProducer

PRODUCE_VERSIONS = range(3, 13)
FETCH_VERSIONS = range(4, 19)
SHORT_PRODUCE_FROM, SHORT_FETCH_FROM, TOPIC_IDS_FROM = 7, 11, 13
UNCOMMITTED, COMMITTED = 0, 1
LONG_MS = 20_000
numbers = count()


class RecordingClient(Client):
    """Keeps all frames that it receives."""

    def __init__(self, port, frames):
        super().__init__(port)
        self.frames = frames

    def receive_frame(self):
        self.frames.append(super().receive_frame())
        return self.frames[-1]


class Story:
    """One run of a story. Topics have three partitions."""

    def __init__(self, broker, topic, configs):
        self.broker = broker
        self.topic = topic
        self.frames = []
        self.clients = []
        # Bytes that differ between the two runs.
        self.random = {topic.encode(): b"topic"}
        self.client = self.connect()
        self.topic_id = self.client.create_topic(topic, 3, **configs)
        self.random[self.topic_id] = b"topic id"
        self.frames.clear()

    def connect(self):
        self.clients.append(RecordingClient(self.broker.port, self.frames))
        return self.clients[-1]

    def produce(self, *records, version=9, acks=-1, partitions=(0, 1, 2)):
        """Sends one batch to each of the partitions."""
        batches = {(self.topic, index): data for index, data in zip(partitions, records, strict=False)}
        return self.client.ask(produce_request(batches, acks=acks), version)

    def fetch_request(self, offsets, *, version=12, **options):
        """`offsets` by partition."""
        name = self.topic_id if version >= TOPIC_IDS_FROM else self.topic
        fields = {"max_wait_ms": 1, "min_bytes": 1, **options}
        return fetch_request({(name, index): offset for index, offset in offsets.items()}, **fields)

    def fetch(self, offsets, *, version=12, **options):
        return self.client.ask(self.fetch_request(offsets, version=version, **options), version)

    def start_fetch(self, client, offsets, *, version=12, **options):
        """Sends a fetch that waits for records."""
        waiting = self.waiting_fetches()
        client.send(self.fetch_request(offsets, version=version, **{"max_wait_ms": LONG_MS, **options}), version)
        self.broker.wait_for(lambda app: len(app.context.deliver.fetches) == waiting + 1)

    def waiting_fetches(self):
        return self.broker.call(lambda app: len(app.context.deliver.fetches))

    def partition(self, app, index=0):
        return app.context.replicas.partitions[TopicPartition(self.topic, index)]

    def outcome(self):
        """All that is compared."""
        frames = []
        for data in self.frames:
            for value, name in self.random.items():
                data = data.replace(value, name)
            frames.append(data)
        traffic = self.broker.call(lambda app: app.context.traffic[self.topic])
        counters = {name: getattr(traffic, name) for name in COUNTERS}
        ends = self.broker.call(
            lambda app: [
                (partition.log.log_end_offset, partition.log.high_watermark, partition.log.size_in_bytes)
                for index in range(3)
                if (partition := app.context.replicas.partitions.get((self.topic, index)))
            ]
        )
        return frames, counters, ends


@pytest.fixture
def tell_twice(broker, monkeypatch):
    """Tells a story with and without the short paths, and compares. Returns how many requests were short."""

    left = Counter()

    def counted(name, function):
        """Counts what is left to the general path."""

        def count(*arguments, **options):
            left[name] += 1
            return function(*arguments, **options)

        return count

    def use(produces, fetches):
        handlers = broker.app.listeners._dispatch.handlers
        for api_key, handler in (PRODUCE, produces), (FETCH, fetches):
            broker.call(lambda _, key=api_key, handler=handler: handlers.update({key: (handler, *APIS[key][1:])}))

    def tell(tale, **configs):
        number = next(numbers)
        context = broker.app.context
        left.clear()
        asked = Counter()
        short = Story(broker, f"short.{number}", configs)
        with monkeypatch.context() as patch:
            patch.setattr(produce, "respond_otherwise", counted("produce", produce.respond_otherwise))
            patch.setattr(fetch.FetchOperation, "start", counted("fetch", fetch.FetchOperation.start))
            produces, fetches = produce.create_handler(context), fetch.create_handler(context)

            def handle_produce(context, request):
                asked["produce"] += 1
                return produces(context, request)

            def handle_fetch(context, request):
                asked["fetch"] += 1
                return fetches(context, request)

            use(handle_produce, handle_fetch)
            tale(short)
        plain = Story(broker, f"plain.{number}", configs)
        use(produce_generally, fetch.handle)
        with monkeypatch.context() as patch:
            patch.setattr(leader, "append_ordinary", lambda *arguments: None)
            tale(plain)
        expected = plain.outcome()
        assert expected[0], "there are responses to compare"
        assert short.outcome() == expected
        for client in short.clients + plain.clients:
            client.close()
        return asked - left

    yield tell
    use(produce.create_handler(broker.app.context), fetch.create_handler(broker.app.context))


def produce_generally(context, request):
    payload = decode_produce(request.buffer, request.position, request.limit, request.api_version)
    return produce.respond_otherwise(context, request, payload, {})


def damaged(records):
    return records[:-1] + bytes([records[-1] ^ 1])


# --- Produce ---


@pytest.mark.parametrize("acks", [1, -1])
@pytest.mark.parametrize("version", PRODUCE_VERSIONS)
def test_produce_to_several_partitions(tell_twice, version, acks):
    def tale(story):
        for _ in range(3):
            story.produce(batch(b"a"), batch(b"b", b"c"), batch(b"d" * 20_000), version=version, acks=acks)

    # The first batch of a log creates files.
    assert tell_twice(tale)["produce"] == (2 if version >= SHORT_PRODUCE_FROM else 0)


@pytest.mark.parametrize("refused", [0, 1, 2])
@pytest.mark.parametrize(
    "records",
    [
        damaged(batch(b"x")),
        None,
        b"",
        batch(b"x", is_transactional=True, producer_id=1, producer_epoch=0, base_sequence=0),
        batch(b"x" * 2_000),
    ],
    ids=["damaged", "null", "empty", "transactional", "large"],
)
def test_one_partition_of_a_produce_is_refused(tell_twice, refused, records):
    def tale(story):
        story.produce(batch(b"a"), batch(b"b"), batch(b"c"))
        batches = [batch(b"a"), batch(b"b"), batch(b"c")]
        batches[refused] = records
        for acks in (1, -1):
            story.produce(*batches, acks=acks)
        story.fetch({0: 0, 1: 0, 2: 0})

    tell_twice(tale, max_message_bytes="1000")


@pytest.mark.parametrize("version", range(SHORT_PRODUCE_FROM, 13))
def test_produce_in_transactions(tell_twice, version):
    def tale(story):
        client = Client(story.broker.port)
        producer = TransactionalProducer(client, f"producer of {story.topic}", story.topic)
        story.random[f"producer {producer.id}".encode()] = b"producer"

        def send(**options):
            answer = story.client.ask(producer.request(0, **options), version)
            producer.sequence += answer.responses[0].partition_responses[0].error_code == 0

        for commit in (True, False, True):
            send()  # the partition is not in the transaction yet
            producer.add(0)
            send()
            send()
            send(transactional=False)
            producer.end(commit=commit)
        client.close()

    # The general path refuses two batches of each transaction, and takes the first one of a new producer. Since version
    # 12 it takes the first one of each transaction instead of refusing it, and adds the partition.
    assert tell_twice(tale)["produce"] == (5 if version < 12 else 6)


@pytest.mark.parametrize("missing", [0, 1, 2])
def test_one_partition_of_a_produce_does_not_exist(tell_twice, missing):
    def tale(story):
        story.produce(batch(b"a"), batch(b"b"), batch(b"c"))
        partitions = [0, 1, 2]
        partitions[missing] = 99
        story.produce(batch(b"a"), batch(b"b"), batch(b"c"), partitions=partitions)

    tell_twice(tale)


@pytest.mark.parametrize("last", [batch(b"c"), damaged(batch(b"c"))], ids=["valid", "damaged"])
def test_produce_names_a_partition_several_times(tell_twice, last):
    def tale(story):
        story.produce(batch(b"first"))
        request = produce_request(
            {(story.topic, index): data for index, data in enumerate([batch(b"a"), batch(b"b"), last])}
        )
        for part in request.topic_data[0].partition_data:
            part.index = 0
        story.client.ask(request, 9)
        story.fetch({0: 0})

    tell_twice(tale)


def test_produce_without_acks(tell_twice):
    def tale(story):
        for value in (b"a", b"b", b"c"):
            request = produce_request({(story.topic, 0): batch(value)}, acks=0)
            story.client.send(request, 9, answered=False)
        story.fetch({0: 0})

    tell_twice(tale)


def test_idempotent_producer_repeats_and_skips(tell_twice):
    def tale(story):
        for sequence in (0, 1, 2, 1, 3, 9, 4):
            story.produce(batch(b"x", producer_id=5, producer_epoch=0, base_sequence=sequence))
        story.produce(batch(b"x", producer_id=5, producer_epoch=1, base_sequence=0))

    assert tell_twice(tale)["produce"] == 4


@pytest.mark.parametrize(
    "configs",
    [
        {"message_timestamp_type": "LogAppendTime"},
        {"flush_messages": "1"},
        {"compression_type": "lz4"},
        {"cleanup_policy": "compact"},
        {"min_insync_replicas": "2"},
    ],
    ids=str,
)
def test_produce_to_topics_with_other_configurations(tell_twice, configs):
    def tale(story):
        for _ in range(2):
            story.produce(batch(b"a"), batch(b"b"), batch(b"c", key=None))
        if "message_timestamp_type" in configs:
            story.frames.clear()  # They contain the time.

        story.fetch({0: 2, 1: 2})

    tell_twice(tale, **configs)


# --- Fetch ---


@pytest.mark.parametrize("isolation_level", [UNCOMMITTED, COMMITTED])
@pytest.mark.parametrize("version", FETCH_VERSIONS)
def test_fetch_with_and_without_records(tell_twice, version, isolation_level):
    def tale(story):
        story.produce(batch(b"a"), batch(b"b" * 20_000))
        for offsets in ({0: 0}, {0: 1}, {0: 0, 1: 0, 2: 0}, {0: 1, 1: 0, 2: 0}, {2: 0, 1: 1, 0: 1}):
            story.fetch(offsets, version=version, isolation_level=isolation_level)

    assert tell_twice(tale)["fetch"] == (5 if version >= SHORT_FETCH_FROM else 0)


@pytest.mark.parametrize("version", [12, 17])
def test_fetch_below_at_and_above_the_range(tell_twice, version):
    def tale(story):
        for _ in range(4):
            story.produce(batch(b"a", b"b"))
        Topic = DeleteRecordsRequest.DeleteRecordsTopic
        Partition = DeleteRecordsRequest.DeleteRecordsPartition
        topic = Topic(name=story.topic, partitions=[Partition(partition_index=0, offset=3)])
        story.client.ask(DeleteRecordsRequest(topics=[topic], timeout_ms=5_000), 2)
        for offset in (-1, 0, 2, 3, 4, 7, 8, 9, 2**62):
            story.fetch({0: offset}, version=version)
            story.fetch({1: 0, 0: offset}, version=version)

    tell_twice(tale)


def test_fetch_of_unknown_partitions_topics_and_epochs(tell_twice):
    def tale(story):
        story.produce(batch(b"a"))
        story.fetch({0: 0, 99: 0})
        story.fetch({0: 1, 99: 0}, version=17)
        for topic, version in (("nobody", 12), (b"\x07" * 16, 13), (bytes(16), 17)):
            story.client.ask(fetch_request({(topic, 0): 0}, max_wait_ms=1, min_bytes=1), version)
        for epoch in (0, 1):
            story.fetch({0: 0}, current_leader_epoch=epoch)
            story.fetch({0: 1}, current_leader_epoch=epoch, version=17)
        story.fetch({0: 1}, last_fetched_epoch=0)

    tell_twice(tale)


@pytest.mark.parametrize("size", [100, 20_000])
def test_limits_over_several_partitions(tell_twice, size):
    records = batch(b"x" * size)

    def tale(story):
        for _ in range(3):
            story.produce(records, records, records)
        sizes = [
            0,
            1,
            len(records) - 1,
            len(records),
            len(records) + 1,
            2 * len(records),
            3 * len(records) + 50,
            1 << 20,
        ]
        for max_bytes in sizes:
            story.fetch({0: 0, 1: 1, 2: 2}, max_bytes=max_bytes)
            story.fetch({0: 0, 1: 1, 2: 2}, partition_max_bytes=max_bytes)
            story.fetch({0: 3, 1: 1, 2: 0}, max_bytes=max_bytes, partition_max_bytes=2 * len(records) - 7)

    assert tell_twice(tale)["fetch"] > 10


@pytest.mark.parametrize("max_bytes", [0, -1])
def test_fetch_that_may_return_nothing_does_not_wait(tell_twice, max_bytes):
    def tale(story):
        began = time.monotonic()
        story.fetch({0: 0}, max_bytes=max_bytes, max_wait_ms=LONG_MS)
        assert time.monotonic() - began < LONG_MS / 2_000

    tell_twice(tale)


def test_groups_with_other_limits_read_the_same_offset(tell_twice):
    """The last records are cached for the next consumer, whose size limit may be larger or smaller."""
    records = batch(b"x" * 100)

    def tale(story):
        for _ in range(4):
            story.produce(records)
        for size in (1, 2, 4, 3, 10, 1, 10, 10):
            story.fetch({0: 0}, partition_max_bytes=size * len(records))
            story.fetch({0: 0}, partition_max_bytes=size * len(records) + 9)

    tell_twice(tale)


@pytest.mark.parametrize("sizes", [[10] * 12, [10, 3_000, 10, 5_000, 10, 20_000, 10, 10], [3_000] * 9])
def test_fetch_from_each_offset_of_recent_batches(tell_twice, sizes):
    """Small batches come from memory, all others from the file."""

    def tale(story):
        for size in [10, *sizes]:
            story.produce(batch(b"a" * size, b"b"))
            for offset in (0, 1):
                story.fetch({0: offset}, max_bytes=5_000)
        for offset in range(2 * len(sizes) + 3):
            for max_bytes in (1, 200, 1 << 20):
                story.fetch({0: offset}, max_bytes=max_bytes)

    tell_twice(tale)


def test_recent_small_batches_are_not_read_from_the_file(broker, monkeypatch):
    topic = f"recent.{next(numbers)}"
    client = Client(broker.port)
    client.create_topic(topic, 1)
    for _ in range(9):
        client.ask(produce_request({(topic, 0): batch(b"x")}), 9)
    # The first batch of a log creates files, and is appended by the general path.
    offsets = range(1, 9)
    read = PartitionLog.read
    reads = []
    monkeypatch.setattr(
        PartitionLog, "read", lambda *arguments, **options: reads.append(1) or read(*arguments, **options)
    )
    for offset in offsets:
        answer = client.ask(fetch_request({(topic, 0): offset}, max_wait_ms=1, min_bytes=1), 12)
        records = answer.responses[0].partitions[0].records
        assert [each.base_offset for each in iter_batches(records)] == list(range(offset, 9))
    assert reads == []
    client.close()


def test_session_returns_what_has_changed(tell_twice):
    def tale(story):
        story.produce(batch(b"a"), batch(b"b"))
        opened = story.fetch({0: 0, 1: 0, 2: 0}, session_epoch=0)
        story.random[opened.session_id.to_bytes(4, "big")] = b"session"
        epochs = count(1)

        def fetch(offsets, **options):
            return story.fetch(offsets, session_id=opened.session_id, session_epoch=next(epochs), **options)

        fetch({0: 1, 1: 1})
        fetch({})
        story.produce(batch(b"c"), batch(b"d"), batch(b"e"))
        fetch({})
        fetch({1: 2})
        fetch({0: 2}, forgotten={story.topic: [2]})
        story.produce(batch(b"f"), batch(b"g"), batch(b"h"))
        # The partition that had records last comes last.
        fetch({}, max_bytes=1)
        fetch({}, max_bytes=1)
        fetch({0: 99})
        fetch({0: 3, 1: 3, 2: 0})
        fetch({2: 2})

    assert tell_twice(tale)["fetch"] >= 9


def test_session_waits_for_records(tell_twice):
    def tale(story):
        opened = story.fetch({0: 0, 1: 0, 2: 0}, session_epoch=0)
        story.random[opened.session_id.to_bytes(4, "big")] = b"session"
        consumer = story.connect()
        offsets = {}
        for epoch, index in enumerate([1, 0, 1, 2], 1):
            story.start_fetch(consumer, offsets, session_id=opened.session_id, session_epoch=epoch)
            story.produce(batch(b"x"), partitions=[index])
            consumer.receive()
            end = story.broker.call(lambda app, index=index: story.partition(app, index).log.high_watermark)
            offsets = {index: end}

    assert tell_twice(tale)["fetch"] == 4


@pytest.mark.parametrize("isolation_level", [UNCOMMITTED, COMMITTED])
@pytest.mark.parametrize("size", [10, 20_000])
def test_consumers_wait_at_the_same_offset(tell_twice, size, isolation_level):
    def tale(story):
        consumers = [story.connect() for _ in range(3)]
        for offset in range(3):
            for consumer in consumers:
                story.start_fetch(consumer, {0: offset, 1: 0}, isolation_level=isolation_level)
            story.produce(batch(b"x" * size))
            for consumer in consumers:
                consumer.receive()
        assert story.waiting_fetches() == 0

    assert tell_twice(tale)["fetch"] == 9


@pytest.mark.parametrize("version", [12, 17])
def test_wait_ends_with_the_timeout(tell_twice, version):
    def tale(story):
        story.produce(batch(b"a"))
        story.fetch({0: 1, 1: 0}, max_wait_ms=30, version=version)
        assert story.waiting_fetches() == 0

    assert tell_twice(tale)["fetch"] == 1


@pytest.mark.parametrize("version", [12, 17])
def test_wait_ends_when_the_topic_is_deleted(tell_twice, version):
    def tale(story):
        consumer = story.connect()
        story.start_fetch(consumer, {0: 0, 1: 0}, version=version)
        State = DeleteTopicsRequest.DeleteTopicState
        with story.broker.connect() as other:
            other.ask(DeleteTopicsRequest(topics=[State(name=story.topic)], timeout_ms=5_000), 6)
        consumer.receive()
        assert story.waiting_fetches() == 0

    assert tell_twice(tale)["fetch"] == 1


@pytest.mark.parametrize("epoch", [-1, 0])
@pytest.mark.parametrize("is_leader", [True, False])
def test_wait_ends_when_the_leader_changes(tell_twice, epoch, is_leader):
    def tale(story):
        consumer = story.connect()
        story.start_fetch(consumer, {0: 0}, current_leader_epoch=epoch, version=17, max_wait_ms=300)

        def change_leader(app):
            partition = story.partition(app)
            if is_leader:
                replicas = partition.leader.replicas
                effects = partition.become_leader(
                    broker_id=replicas[0], epoch=1, replicas=replicas, isr=frozenset(replicas)
                )
            else:
                effects = partition.become_follower(leader_id=-1, epoch=1)
            app.context.deliver(effects)

        story.broker.call(change_leader)
        consumer.receive()

    assert tell_twice(tale)["fetch"] == 1


def test_client_that_leaves_does_not_wait(tell_twice):
    def tale(story):
        consumer = story.connect()
        story.start_fetch(consumer, {0: 0, 1: 0})
        consumer.close()
        story.broker.wait_for(lambda app: len(app.context.deliver.fetches) == 0)
        story.produce(batch(b"a"))

    tell_twice(tale)


def test_aborted_transactions_are_named_to_read_committed_consumers(tell_twice):
    """The records that were kept for another consumer do not say which transactions were aborted."""

    def tale(story):
        story.produce(batch(b"a"))

        def abort_transaction(app):
            log = story.partition(app).log
            identity = {"producer_id": 5, "producer_epoch": 0}
            for records in (
                batch(b"x", is_transactional=True, base_sequence=0, **identity),
                marker(5, timestamp=1_000),
            ):
                buffer = bytearray(records)
                log.append_as_leader(buffer, 0, len(buffer), leader_epoch=0, now_ms=1_000, origin=COORDINATOR)
            log.maybe_increment_high_watermark(log.log_end_offset)

        story.broker.call(abort_transaction)
        for isolation_level in (UNCOMMITTED, COMMITTED, UNCOMMITTED):
            story.fetch({0: 0}, isolation_level=isolation_level)

    tell_twice(tale)


def test_records_that_were_truncated_are_not_returned(tell_twice):
    """After an unclean election the same offsets may have other records."""

    def tale(story):
        for value in (b"a", b"b"):
            story.produce(batch(value))
        story.fetch({0: 1})
        story.broker.call(lambda app: story.partition(app).log.truncate_to(1, now_ms=1_000))
        story.produce(batch(b"c"))
        story.fetch({0: 1})

    tell_twice(tale)
