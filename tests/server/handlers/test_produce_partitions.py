"""Each partition of a Produce request has its own result, which agrees with its log and the counters of the topic."""

import os
import time
from contextlib import suppress
from pathlib import Path

import pytest

from kstore import errors
from tests.fix_broker import UNFLUSHED, UNFLUSHED_TOPIC, batch, produce_request
from tests.server.handlers.own_topic import Story, appended
from tests.server.handlers.test_produce import CODECS, LARGE
from tests.server.transactions.test_transactions import ABORTABLE, TransactionalProducer

NONE = 0
ABORTABLE_FROM, ADDITION_FROM = 11, 12


@pytest.fixture
def make_story(broker):
    made = []

    def make(**configs):
        made.append(Story(broker, **configs))
        return made[-1]

    yield make
    for story in made:
        story.close()


def damaged(records):
    return records[:-1] + bytes([records[-1] ^ 1])


@pytest.mark.parametrize("acks", [1, -1])
@pytest.mark.parametrize("version", range(3, 13))
def test_produce_appends_to_several_partitions(make_story, version, acks):
    story = make_story()
    batches = batch(b"a"), batch(b"b", b"c"), batch(b"d" * 20_000)
    for n in range(3):
        assert story.produce(*batches, version=version, acks=acks) == [(NONE, n), (NONE, 2 * n), (NONE, n)]
    assert [story.stored(index) for index in range(3)] == [[b"a"] * 3, [b"b", b"c"] * 3, [b"d" * 20_000] * 3]
    counted = {name: value for name, value in story.counters().items() if value}
    assert counted == {"produces": 9, "messages_in": 12, "bytes_in": 3 * sum(map(len, batches))}


@pytest.mark.parametrize("refused", [0, 1, 2])
@pytest.mark.parametrize(
    ("records", "error"),
    [
        (damaged(batch(b"x")), errors.CorruptRecordError),
        (None, errors.InvalidRecordError),
        (b"", errors.InvalidRecordError),
        (
            batch(b"x", is_transactional=True, producer_id=1, producer_epoch=0, base_sequence=0),
            errors.TransactionalIdAuthorizationError,
        ),
        (batch(b"x" * 2_000), errors.MessageTooLargeError),
    ],
    ids=["damaged", "null", "empty", "transactional", "large"],
)
def test_refused_partition_does_not_stop_the_others(make_story, refused, records, error):
    story = make_story(max_message_bytes="1000")
    batches = [batch(b"a")] * 3
    story.produce(*batches)
    batches[refused] = records
    for offset, acks in enumerate((1, -1), 1):
        expected = [(error.code, -1) if index == refused else (NONE, offset) for index in range(3)]
        assert story.produce(*batches, acks=acks) == expected
    for index in range(3):
        assert story.stored(index) == [b"a"] * (1 if index == refused else 3)
    assert story.counters()["messages_in"] == 7


@pytest.mark.parametrize("missing", [0, 1, 2])
def test_missing_partition_does_not_stop_the_others(make_story, missing):
    partitions = [99 if index == missing else index for index in range(3)]
    results = make_story().produce(batch(b"a"), batch(b"b"), batch(b"c"), partitions=partitions)
    assert results == [(errors.UnknownTopicOrPartitionError.code, -1) if n == 99 else (NONE, 0) for n in partitions]


@pytest.mark.parametrize("version", range(7, 13))
def test_only_batches_of_the_open_transaction_are_appended(make_story, version):
    story = make_story()
    producer = TransactionalProducer(story.client, f"producer of {story.topic}", story.topic)
    refused = errors.InvalidTxnStateError.code
    # Newer versions add the partition to the transaction instead of refusing the batch.
    before_addition = NONE if version >= ADDITION_FROM else ABORTABLE if version == ABORTABLE_FROM else refused
    for commit in (True, False, True):
        assert producer.produce(0, version=version) == before_addition
        assert producer.add(0) == {0: NONE}
        assert [producer.produce(0, version=version) for _ in range(2)] == [NONE, NONE]
        assert producer.produce(0, b"plain", version=version, transactional=False) == refused
        assert producer.end(commit=commit) == NONE
        story.broker.wait_for(lambda app: story.partition(app).log.first_unstable_offset < 0)
        producer.wait_until_ended()
    assert story.stored() == [b"x"] * (9 if version >= ADDITION_FROM else 6)


@pytest.mark.parametrize(
    ("last", "result", "values"),
    [
        (batch(b"c"), (NONE, 2), [b"a", b"b", b"c"]),
        (damaged(batch(b"c")), (errors.CorruptRecordError.code, -1), [b"a", b"b"]),
    ],
    ids=["valid", "damaged"],
)
def test_partition_that_is_named_several_times_gets_each_batch(make_story, last, result, values):
    story = make_story()
    request = produce_request({(story.topic, n): data for n, data in enumerate([batch(b"a"), batch(b"b"), last])})
    for part in request.topic_data[0].partition_data:
        part.index = 0
    assert appended(story.client.ask(request, 9)) == [(NONE, 0), (NONE, 1), result]
    assert story.stored() == values


@pytest.mark.parametrize("count", [2, 200])
def test_no_batch_overtakes_a_waiting_one_of_its_partition(make_story, count):
    story = make_story()
    story.produce(batch(b"first"))
    checked_in_a_thread = batch(LARGE, compression=CODECS["gzip"])
    batches = [checked_in_a_thread, *[batch(b"x")] * count]
    request = produce_request({(story.topic, n): data for n, data in enumerate(batches)})
    for part in request.topic_data[0].partition_data:
        part.index = 0
    assert appended(story.client.ask(request, 9)) == [(NONE, 1 + n) for n in range(len(batches))]


@pytest.mark.parametrize("count", [63, 64, 65, 200])
def test_request_may_have_more_batches_than_are_written_together(client, count):
    topic = f"wide.{count}"
    client.create_topic(topic, count)
    request = produce_request({(topic, index): batch(b"%d" % index) for index in range(count)}, acks=-1)
    for offset in range(2):
        assert appended(client.ask(request, 9)) == [(NONE, offset)] * count
    assert [client.values(topic, partition=n) for n in range(count)] == [[b"%d" % n] * 2 for n in range(count)]


def make_read_only(file):
    """Lets each write through this process's descriptors of the file fail."""
    for link in list(Path("/proc/self/fd").iterdir()):
        with suppress(FileNotFoundError):
            if link.readlink() == file:
                with file.open("rb") as readable:
                    os.dup2(readable.fileno(), int(link.name))


@pytest.mark.parametrize("failing", [0, 1, 2])
def test_failed_write_within_a_request_acknowledges_only_batches_in_files(start_broker, failing):
    broker = start_broker(overrides=UNFLUSHED)
    story = Story(broker)
    story.produce(*[batch(b"first")] * 3)
    files = [next(Path(broker.config.log_dirs[0], f"{story.topic}-{n}").glob("*.log")) for n in range(3)]
    make_read_only(files[failing])
    results = story.produce(*[batch(b"second")] * 3, acks=1)
    story.close()
    assert results[failing] == (errors.KafkaStorageError.code, -1)
    assert [code == NONE for code, _ in results] == [b"second" in file.read_bytes() for file in files]


def test_produce_without_acks_has_no_response(make_story):
    story = make_story(**UNFLUSHED_TOPIC)
    for value in (b"a", b"b", b"c"):
        story.client.send(produce_request({(story.topic, 0): batch(value)}, acks=0), 9, answered=False)
    assert story.client.values(story.topic) == [b"a", b"b", b"c"]
    assert len(story.frames) == 1


def test_idempotent_producer_may_repeat_but_not_skip(make_story):
    story = make_story()

    def send(sequence, epoch=0):
        (result,) = story.produce(batch(b"x", producer_id=5, producer_epoch=epoch, base_sequence=sequence))
        return result

    assert [send(sequence) for sequence in (0, 1, 2, 1, 3)] == [(NONE, offset) for offset in (0, 1, 2, 1, 3)]
    assert send(9) == (errors.OutOfOrderSequenceError.code, -1)
    assert [send(4), send(0, epoch=1)] == [(NONE, 4), (NONE, 5)]
    assert story.counters()["messages_in"] == 6


@pytest.mark.parametrize(
    "configs", [{"flush_messages": "1"}, {"compression_type": "lz4"}, {"min_insync_replicas": "2"}], ids=str
)
def test_configuration_does_not_change_the_results(make_story, configs):
    story = make_story(**configs)
    for offset in range(2):
        assert story.produce(batch(b"a"), batch(b"b"), batch(b"c", key=None)) == [(NONE, offset)] * 3
    assert story.client.values(story.topic, partition=2) == [b"c", b"c"]


def test_compacted_topic_refuses_only_the_batch_without_key(make_story):
    results = make_story(cleanup_policy="compact").produce(batch(b"a"), batch(b"b", key=None), batch(b"c"))
    assert results == [(NONE, 0), (errors.InvalidRecordError.code, -1), (NONE, 0)]


def test_each_partition_reports_the_log_append_time(make_story):
    story = make_story(message_timestamp_type="LogAppendTime")
    began_ms = int(time.time() * 1000)
    response = story.client.ask(produce_request({(story.topic, index): batch(b"a") for index in range(3)}), 9)
    times = [each.log_append_time_ms for each in response.responses[0].partition_responses]
    assert [began_ms <= each <= time.time() * 1000 for each in times] == [True] * 3
