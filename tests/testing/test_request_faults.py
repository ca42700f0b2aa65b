import asyncio
import time

import aiokafka
import pytest
from confluent_kafka import KafkaException
from confluent_kafka.admin import AdminClient, NewTopic

from kstore._native.batches.builder import BatchBuilder
from kstore.errors import NotLeaderOrFollowerError
from kstore.protocol.api_keys import api_name
from kstore.protocol.error_responses.layouts import TOPIC, WITHOUT_ERRORS, has_level
from kstore.protocol.messages import schema
from kstore.protocol.messages.fetch import FetchRequest
from kstore.protocol.messages.metadata import MetadataRequest
from kstore.protocol.messages.produce import ProduceRequest
from kstore.protocol.schema import parse_table, within
from kstore.server.apis import APIS
from tests.fix_broker import batch
from tests.judge.java import wait_until
from tests.testing.helpers import RawClient, member, new_producer, send, values

CODE = NotLeaderOrFollowerError.code


def produce(value, partitions=(0,), acks=1):
    builder = BatchBuilder()
    builder.append(time.time_ns() // 10**6, None, value)
    records = bytes(builder.build())
    data = [ProduceRequest.PartitionProduceData(index=index, records=records) for index in partitions]
    topics = [ProduceRequest.TopicProduceData(name="t", partition_data=data)]
    return ProduceRequest(acks=acks, timeout_ms=30_000, topic_data=topics), 9


def fetch(partitions, **fields):
    wanted = [FetchRequest.FetchPartition(partition=index, partition_max_bytes=9999) for index in partitions]
    return FetchRequest(topics=[FetchRequest.FetchTopic(topic="t", partitions=wanted)], min_bytes=1, **fields), 12


def codes(response):
    return {each.index: each.error_code for each in response.responses[0].partition_responses}


def test_nth_and_times_count_only_matching_requests(kstore_broker, raw):
    kstore_broker.create_topic("t")
    fault = kstore_broker.faults.error(CODE, client_id="raw", topic="t", nth=2, times=2)
    with RawClient(kstore_broker.bootstrap_servers, "other") as other:
        found = [codes(client.call(*produce(b"v")))[0] for client in (other, raw, raw, other, raw, raw)]
    assert found == [0, 0, CODE, 0, CODE, 0]
    assert (fault.count, kstore_broker.faults.counts, len(kstore_broker.read("t"))) == (2, {"error": 2}, 4)


def test_faults_for_the_same_request_happen_in_turn(kstore_broker, raw):
    kstore_broker.create_topic("t")
    kstore_broker.faults.error(7)
    lasting = kstore_broker.faults.error(CODE, times=None)
    assert [codes(raw.call(*produce(b"v")))[0] for _ in range(3)] == [7, CODE, CODE]
    lasting.remove()
    assert codes(raw.call(*produce(b"v"))) == {0: 0}


@pytest.mark.parametrize(("after_work", "written"), [(False, [0, 2]), (True, [0, 1, 2])])
def test_error_of_one_partition_leaves_the_others(kstore_broker, raw, after_work, written):
    kstore_broker.create_topic("t", partitions=3)
    kstore_broker.faults.error(CODE, partition=1, after_work=after_work)
    assert codes(raw.call(*produce(b"v", (0, 1, 2)))) == {0: 0, 1: CODE, 2: 0}
    assert [each.partition for each in kstore_broker.read("t")] == written


@pytest.mark.parametrize(("is_idempotent", "stored"), [(True, ["v"]), (False, ["v", "v"])])
@pytest.mark.parametrize(("kind", "arguments"), [("error", ["REQUEST_TIMED_OUT"]), ("disconnect", [])])
def test_retry_meets_its_own_record(brokers, kind, arguments, is_idempotent, stored):
    brokers.create_topic("t")
    getattr(brokers.faults, kind)(*arguments, api="Produce", after_work=True)
    assert send(new_producer(brokers, enable_idempotence=is_idempotent), "t", b"v") is None
    brokers.assert_topic("t", stored)


def test_error_without_acknowledgement_closes_the_connection(kstore_broker, raw):
    kstore_broker.faults.error(CODE, api="Produce")
    with pytest.raises(ConnectionError):
        raw.call(*produce(b"v", acks=0))


@pytest.mark.parametrize("after_work", [False, True])
def test_delay_keeps_the_order_of_requests(kstore_broker, raw, after_work):
    kstore_broker.create_topic("t")
    kstore_broker.faults.delay(0.1, after_work=after_work)
    began = time.monotonic()
    raw.put(*produce(b"first"))
    raw.put(*produce(b"second"))
    assert codes(raw.get()) == codes(raw.get()) == {0: 0}
    assert time.monotonic() - began > 0.09
    kstore_broker.assert_topic("t", ["first", "second"])


@pytest.mark.parametrize(("after_work", "stored"), [(False, []), (True, ["first"])])
def test_no_answer_holds_up_the_connection_until_it_is_cleared(kstore_broker, raw, after_work, stored):
    kstore_broker.create_topic("t")
    fault = kstore_broker.faults.no_answer(after_work=after_work)
    raw.put(*produce(b"first"))
    raw.put(*produce(b"second"))
    fault.wait(60)
    kstore_broker.assert_topic("t", stored)
    kstore_broker.faults.clear()
    with pytest.raises(ConnectionError):
        raw.get()


def test_error_reaches_a_partition_that_only_the_fetch_session_has(kstore_broker, raw):
    kstore_broker.create_topic("t", partitions=2)
    session = raw.call(*fetch([0, 1], session_epoch=0)).session_id
    kstore_broker.fill("t", ["v"], partition=1)
    kstore_broker.faults.error(CODE, api="Fetch", partition=1)
    for epoch, expected in ((1, (1, CODE, False)), (2, (1, 0, True))):
        (found,) = raw.call(*fetch([], session_id=session, session_epoch=epoch)).responses[0].partitions
        assert (found.partition_index, found.error_code, bool(found.records)) == expected


@pytest.mark.kstore(process=False)
def test_waiting_fetch_carries_no_records_past_a_new_fault(kstore_broker, raw):
    kstore_broker.create_topic("t")
    raw.put(*fetch([0], max_wait_ms=100_000))
    purgatory = kstore_broker._node.context.effects.fetches
    wait_until(lambda: len(purgatory), timeout=60, what="the fetch waits")
    kstore_broker.faults.error(CODE, api="Fetch")
    kstore_broker.fill("t", ["v"])
    assert not raw.get().responses[0].partitions[0].records
    assert raw.call(*fetch([0])).responses[0].partitions[0].error_code == CODE


def test_clear_ends_a_fault_whose_request_still_waits(kstore_broker, raw):
    kstore_broker.create_topic("t")
    fault = kstore_broker.faults.delay(100, after_work=True)
    raw.put(*fetch([0], max_wait_ms=100_000))
    fault.wait(60)
    kstore_broker.faults.clear()
    with pytest.raises(ConnectionError):
        raw.get()


def test_fault_without_api_spares_the_first_requests_of_a_client(kstore_broker):
    kstore_broker.faults.error("INVALID_RECORD", client_id="p")
    assert send(new_producer(kstore_broker, client_id="p"), "t", b"v") == "INVALID_RECORD"


def test_faults_of_one_broker_among_pipelined_requests(kstore_cluster):
    kstore_cluster.create_topic("t")
    leader = kstore_cluster.leader("t")
    follower = leader % 3 + 1
    kstore_cluster.faults.disconnect(broker=follower)
    kstore_cluster.faults.error(CODE, broker=leader, nth=2)
    with RawClient(kstore_cluster.brokers[leader]) as client:
        for value in (b"1", b"2", b"3"):
            client.put(*produce(value, acks=-1))
        assert [codes(client.get())[0] for _ in range(3)] == [0, CODE, 0]
    with RawClient(kstore_cluster.brokers[follower]) as client, pytest.raises(ConnectionError):
        client.call(*produce(b"4"))
    kstore_cluster.assert_topic("t", [1, 3])


def test_aiokafka_retries_and_notices_a_wrong_checksum(kstore_broker):
    async def run(servers):
        async with aiokafka.AIOKafkaProducer(bootstrap_servers=servers, enable_idempotence=True) as producer:
            await producer.send_and_wait("t", b"v")
        async with aiokafka.AIOKafkaConsumer("t", bootstrap_servers=servers, auto_offset_reset="earliest") as consumer:
            with pytest.raises(aiokafka.errors.CorruptRecordException):
                await consumer.getone()

    kstore_broker.faults.error(CODE, topic="t", after_work=True)
    kstore_broker.faults.wrong_checksum(times=None)
    asyncio.run(run(kstore_broker.bootstrap_servers))
    kstore_broker.assert_topic("t", ["v"])


def test_consumer_notices_a_wrong_checksum(brokers):
    brokers.fill("t", ["good"])
    with member(brokers, "t", check_crcs=True, fetch_wait_max_ms=500) as consumer:
        assert values(consumer, 1) == [b"good"]
        brokers.faults.wrong_checksum(topic="t", offset=2)
        brokers.fill("t", ["also good"])
        assert values(consumer, 1) == [b"also good"]
        brokers.fill("t", ["x" * 500_000])
        assert "CRC32C" in consumer.poll(60).error().str()
    assert len(brokers.read("t")) == 3


def test_consumer_survives_an_error_at_each_step(kstore_broker):
    kstore_broker.fill("t", ["v"])
    for api in ("JoinGroup", "OffsetFetch", "OffsetCommit"):
        kstore_broker.faults.error("COORDINATOR_LOAD_IN_PROGRESS", api=api)
    for api in ("ListOffsets", "Fetch"):
        kstore_broker.faults.error(CODE, api=api, topic="t")
    with member(kstore_broker, "t") as consumer:
        assert values(consumer, 1) == [b"v"]
        consumer.commit(asynchronous=False)
    assert kstore_broker.committed_offsets("g") == {("t", 0): 1}


def test_admin_client_gets_the_error_of_one_topic(kstore_broker):
    kstore_broker.faults.error("POLICY_VIOLATION", api="CreateTopics", topic="bad")
    admin = AdminClient({"bootstrap.servers": kstore_broker.bootstrap_servers})
    with pytest.raises(KafkaException, match="POLICY_VIOLATION"):
        admin.create_topics([NewTopic("bad", 1), NewTopic("good", 1)])["bad"].result()
    kstore_broker.faults.error("TOPIC_AUTHORIZATION_FAILED", api="Metadata", topic="good", times=None)
    found = admin.list_topics(timeout=60).topics
    assert {name: each.error.name() for name, each in found.items()} == {"good": "TOPIC_AUTHORIZATION_FAILED"}


def filled_request(api_key, version, topic_id):
    """A request with one element in each list. All names are "t"."""
    kind = schema(api_key)[0]
    top, structs = parse_table(kind.TABLE)
    samples = {"string": "t", "uuid": topic_id}

    def fill(struct, fields):
        chosen = {}
        for field in fields:
            if within(version, field.versions) and (field.is_array or field.type in samples):
                is_struct = field.is_struct
                one = fill(getattr(kind, field.type), structs[field.type]) if is_struct else samples.get(field.type, 0)
                chosen[field.name] = [one] if field.is_array else one
        return struct(**chosen, **({"acks": 1} if struct is ProduceRequest else {}))

    return fill(kind, top)


@pytest.mark.parametrize("api_key", sorted(APIS.keys() - WITHOUT_ERRORS), ids=api_name)
def test_every_version_of_every_api_can_get_an_error(kstore_broker, raw, api_key):
    kstore_broker.create_topic("t")
    topic_id = raw.call(MetadataRequest(topics=None), 12).topics[0].topic_id
    _, lowest, highest = APIS[api_key]
    name = api_key.name.lower()
    if name == "describe_log_dirs":
        lowest = 3  # the first version with an error code for the request
    for version in range(lowest, highest + 1):
        is_for_brokers = name == "add_partitions_to_txn" and version > 3
        for selection in [{}, {"topic": "t"}] if has_level(api_key, TOPIC) and not is_for_brokers else [{}]:
            kstore_broker.faults.error(77, api=name, **selection)
            response = raw.call(filled_request(api_key, version, topic_id), version)
            assert "error_code=77" in repr(response), (version, selection)
    assert kstore_broker.topics == {"t": 1}


@pytest.mark.parametrize(
    ("arguments", "message"),
    [
        ({"error": "NOT_LEADER_OR_FOLOWER"}, "did you mean 'NOT_LEADER_OR_FOLLOWER'"),
        ({"error": 0}, "error=0 is not an error code"),
        ({"api": "Producer"}, "did you mean 'Produce'"),
        ({"api": "Heartbeat", "topic": "t"}, "cannot be selected by topic"),
        ({"api": "AlterClientQuotas"}, "cannot get an error"),
        ({"nth": 0}, "nth=0"),
        ({"broker": 4}, r"broker=4 is not one of \[1\]"),
        ({"client": "a"}, "'client' is not one of the arguments"),
    ],
)
def test_impossible_fault_is_refused(kstore_broker, arguments, message):
    with pytest.raises((TypeError, ValueError), match=message):
        kstore_broker.faults.error(**{"error": CODE, **arguments})


def test_batches_do_not_overtake_one_with_an_injected_error(kstore_broker, raw):
    def send_batch(sequence):
        request, version = produce(b"")
        data = batch(b"%d" % sequence, producer_id=7, producer_epoch=0, base_sequence=sequence)
        request.topic_data[0].partition_data[0].records = data
        return codes(raw.call(request, version))[0]

    kstore_broker.create_topic("t")
    kstore_broker.faults.error("NOT_ENOUGH_REPLICAS", client_id="raw", times=1)
    assert [send_batch(sequence) == 0 for sequence in (0, 1, 0, 1)] == [False, False, True, True]
    assert [record.value for record in kstore_broker.read("t")] == [b"0", b"1"]
