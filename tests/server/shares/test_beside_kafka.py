"""Kafka 4.4 and kstore get the same requests, and continue each other's share groups."""

from random import Random

import pytest

from kstore.coordinator.share_state.state import ShareKey
from kstore.errors.names import error_name
from tests.cli.run import Kstore
from tests.judge.home import KAFKA_4
from tests.judge.kafka import KafkaBroker
from tests.judge.kraft import Quorum
from tests.judge.kstore import KstoreServer
from tests.kraft.kraft_brokers import errors_of, running
from tests.marks import amount
from tests.server.access.requests import ask
from tests.server.shares.share_clients import ACCEPT, GAP, REJECT, RELEASE, RENEW, SMALL, letters, wait
from tests.zk.zk_brokers import wait_for_isr

pytestmark = [pytest.mark.extended, pytest.mark.kafka]

SEEDS = range(amount(3, long=60))
SHARE_GROUPS = "org.apache.kafka.tools.consumer.group.ShareGroupCommand"
CONSOLE_CONSUMER = "org.apache.kafka.tools.consumer.ConsoleShareConsumer"


@pytest.fixture
def compare(kafka_4, broker, new_queue):
    """Runs a generator on a new queue of each broker."""

    def run(story, **options):
        theirs = new_queue(kafka_4.port, **options)
        ours = new_queue(broker.port, theirs.name, **options)
        steps = []
        for found, expected in zip(story(ours), story(theirs), strict=True):
            assert found == expected, "\n".join(map(str, steps))
            steps.append(expected)
        return steps

    return run


def opened(queue, member_id="a"):
    """A member that has accepted offset 0, so that the leader has loaded the state."""
    member = queue.member(member_id)
    queue.produce(1)
    assert member.take() == [(0, 0, 1)]
    assert member.acknowledge((0, 0, ACCEPT)) == "NONE"
    return member


def random_acknowledgements(random, held):
    """Mostly a right one."""
    if not held or random.random() < 0.1:
        first = random.randrange(200)
        return [(first, first + random.randrange(-1, 5), *random.choices(range(6), k=random.choice((1, 1, 1, 0, 2))))]
    first, last = held.pop(random.randrange(len(held)))
    if first < last and random.random() < 0.3:
        held.append((middle := random.randint(first + 1, last), last))
        last = middle - 1
    count = random.choice((1, last + 1 - first))
    return [(first, last, *random.choices((ACCEPT, RELEASE, REJECT, GAP, RENEW), (6, 14, 1, 1, 0.1), k=count))]


@pytest.mark.parametrize("seed", SEEDS)
def test_seeded_requests_get_the_responses_of_kafka(compare, seed):
    def story(queue):
        random = Random(seed)
        members = {opened(queue): [], queue.member("b"): []}
        for _ in range(120):
            (member, held), kind = random.choice(list(members.items())), random.random()
            if kind < 0.15:
                queue.produce(size := random.choice((1, 2, 7, 16, 40)))
                yield "produce", size
            elif kind < 0.55:
                fields = {name: random.choice((1, 3, 10, 500)) for name in ("max_records", "batch_size")}
                found = member.fetch(**fields, share_acquire_mode=(mode := random.randrange(2)))
                held += [(first, last) for first, last, _ in found]
                yield member.member_id, fields, mode, found, member.sent_offsets, len(member.parts)
            else:
                asked = random_acknowledgements(random, held)
                yield member.member_id, asked, member.acknowledge(*asked, is_renew_ack=random.random() < 0.8)
        yield "lag", queue.offsets()[0][1]

    # With a limit of 2, only kstore gives a last delivery a response to itself.
    limits = {"share_delivery_count_limit": (5, 3, 4)[seed % 3], "share_partition_max_record_locks": 100}
    compare(story, share_record_lock_duration_ms=60_000, **limits)


def test_wrong_sessions_get_the_errors_of_kafka(compare):
    def story(queue):
        member, other = opened(queue), queue.member("b")
        for call in (member.fetch, member.acknowledge):
            for fields in ({"group_id": None}, {"member_id": None}, {"member_id": "x" * 37}, {"member_id": "x"}):
                yield fields, call(**fields)
            yield [call(share_session_epoch=epoch) for epoch in (1, 99, -2)]
            yield call((1, 1, RENEW), version=1)
        yield member.fetch(is_renew_ack=True), member.acknowledge(share_session_epoch=0)
        yield other.fetch((0, 0, ACCEPT)), other.leave(), other.fetch(share_session_epoch=-1)
        yield other.fetch(topics=[]), other.response.acquisition_lock_timeout_ms
        for topic_id, index in ((b"x" * 16, 0), (queue.topic_id, 9)):
            batches = [{"acknowledge_types": [ACCEPT]}]
            yield queue.member("c").fetch(topics=[{"topic_id": topic_id, "partitions": [{"partition_index": index}]}])
            parts = [{"partition_index": index, "acknowledgement_batches": batches}]
            yield member.acknowledge(topics=[{"topic_id": topic_id, "partitions": parts}])
        queue.produce(4)
        yield member.take(), queue.member("a").fetch(), member.fetch()
        member.epoch = 1
        yield member.fetch((1, 2, RENEW), is_renew_ack=True, max_bytes=0, min_bytes=0, max_records=0)
        yield member.acknowledge((1, 2, ACCEPT), (2, 3, ACCEPT)), member.acknowledge((3, 4, ACCEPT), (1, 2, ACCEPT))
        yield member.leave((1, 1, ACCEPT)), member.fetch(), other.take()

    compare(story)


def test_members_and_operators_get_the_errors_of_kafka(compare):
    def story(queue):
        client, group = queue.client, {"group_id": queue.name}
        yield queue.offsets(), queue.describe().group_state, queue.describe().assignor_name
        epoch = queue.heartbeat().member_epoch
        for fields in (
            *({"epoch": each} for each in (epoch, epoch + 5, -2)),
            *({"epoch": each, "member_id": "x"} for each in (1, -1)),
            *({name: ""} for name in ("group_id", "member_id", "rack_id")),
            {"subscribed_topic_names": []},
        ):
            response = queue.heartbeat(**fields)
            yield error_name(response.error_code), response.heartbeat_interval_ms
        yield queue.reset(0), queue.delete_offsets(), queue.delete_group()
        listed = ask(client, "ListGroups", 5, types_filter=["Share"]).groups
        yield [each for each in listed if each.group_id == queue.name]
        topics = [{"name": queue.name, "partitions": [{}], "partition_indexes": [0]}]
        joining = {"rebalance_timeout_ms": 9000, "subscribed_topic_names": ["x"], "topic_partitions": []}
        classic = {"session_timeout_ms": 9000, "protocol_type": "consumer", "protocols": [{"name": "range"}]}
        yield "commit", ask(client, "OffsetCommit", 9, topics=topics, **group).topics
        yield "offset deletion", ask(client, "OffsetDelete", 0, topics=topics, **group).error_code
        yield "consumer", ask(client, "ConsumerGroupHeartbeat", 1, member_id="m", **group, **joining).error_code
        yield "join", ask(client, "JoinGroup", 3, **group, **classic).error_code
        yield "heartbeat", ask(client, "Heartbeat", 0, member_id="m", **group).error_code
        yield "leave", ask(client, "LeaveGroup", 0, member_id="m", **group).error_code
        for api, version in (("DescribeGroups", 6), ("ConsumerGroupDescribe", 1)):
            yield ask(client, api, version, groups=[queue.name], group_ids=[queue.name]).groups[0].error_code
        queue.produce(5)
        yield queue.heartbeat(-1), queue.reset(2), queue.reset(2, partition=9), queue.offsets()
        yield queue.delete_offsets(), queue.offsets(), queue.delete_offsets()
        yield queue.delete_group(), queue.delete_group(), queue.delete_offsets(), queue.describe().error_code
        yield queue.heartbeat(3).error_code, queue.reset(1), queue.offsets()
        for key, values in {
            "share_auto_offset_reset": "none Latest by_duration by_duration:PT by_duration:P1M by_duration:-PT1H"
            " by_duration:p1dt2h3m4.5s",
            "share_isolation_level": "read_committed all",
            "share_record_lock_duration_ms": "14999 15000 60001",
            "share_delivery_count_limit": "1 10 11",
            "share_partition_max_record_locks": "99 4000 4001",
            "share_heartbeat_interval_ms": "4999 15000",
            "errors_deadletterqueue_topic_name": "__x x",
        }.items():
            yield {value: queue.configure(**{key: value}) for value in values.split()}

    compare(story)


@pytest.mark.parametrize("copies", ["true", "false"])
def test_dead_letters_are_those_of_kafka(compare, copies):
    topic = f"dlq.{copies}"

    def story(queue):
        queue.client.create_topic(topic, errors_deadletterqueue_group_enable="true")
        wait(lambda: queue.client.fetch(topic, 0).error_code == 0)
        member = opened(queue)
        queue.produce(4)
        yield member.take(), member.acknowledge((1, 4, REJECT, RELEASE, GAP, ACCEPT))
        wait(lambda: letters(queue.client, topic))
        yield member.take(), member.leave()
        wait(lambda: queue.offsets()[0][1] == 0)
        yield letters(queue.client, topic)

    settings = {"errors_deadletterqueue_topic_name": topic, "errors_deadletterqueue_copy_record_enable": copies}
    assert len(compare(story, share_delivery_count_limit=2, **settings)[-1]) == 2


def test_java_consumer_and_tool_work(broker, new_queue, tools_4):
    queue = new_queue(broker.port)
    queue.produce(3, 2)
    arguments = ("--bootstrap-server", f"127.0.0.1:{broker.port}", "--group", queue.name)
    assert tools_4.run(CONSOLE_CONSUMER, *arguments, "--topic", queue.name, "--max-messages", 5).count("job") == 5
    assert tools_4.run(SHARE_GROUPS, *arguments, "--describe").split()[-3:] == ["0", "5", "0"]
    tools_4.run(SHARE_GROUPS, *arguments, "--reset-offsets", "--all-topics", "--to-earliest", "--execute")
    assert queue.offsets() == {0: (0, 5)}
    assert "successful" in tools_4.run(SHARE_GROUPS, *arguments, "--delete")


def by_offset(ranges):
    return {offset: count for first, last, count in ranges for offset in range(first, last + 1)}


@pytest.mark.slow
def test_kafka_and_kstore_continue_a_group_on_one_directory(tmp_path, new_queue):
    settings = SMALL | {"share.coordinator.snapshot.update.records.per.snapshot": "2"}
    with KstoreServer(tmp_path / "data", overrides=settings) as kstore:
        assert new_queue(kstore.port).delete_group() == "NONE"
        queue = new_queue(kstore.port, share_delivery_count_limit=10)
        queue.produce(10)
        member, epoch = queue.member(), queue.heartbeat().member_epoch
        member.take()
        for each in ((0, 1, ACCEPT), (4, 4, REJECT), (6, 7, RELEASE), (8, 8, ACCEPT)):
            assert member.acknowledge(each) == "NONE"
        kstore.stop()
        with KafkaBroker(KAFKA_4, tmp_path / "data", overrides=settings) as kafka:
            queue.move_to(kafka.port)
            member, response = queue.member(), queue.heartbeat(epoch)
            assert response.error_code == 0
            assert by_offset(member.take()) == {2: 1, 3: 1, 5: 1, 6: 2, 7: 2, 9: 1}
            assert member.acknowledge((2, 3, RELEASE, ACCEPT), (5, 7, ACCEPT, ACCEPT, RELEASE)) == "NONE"
            assert member.acknowledge((9, 9, ACCEPT)) == "NONE"
            kafka.stop()
        kstore.start()
        queue.move_to(kstore.port)
        assert queue.heartbeat(response.member_epoch).error_code == 0
        assert queue.offsets() == {0: (2, 2)}
        assert queue.member().take() == [(2, 2, 2), (7, 7, 3)]


@pytest.mark.slow
def test_kafka_continues_a_group_that_is_far_beyond_its_failing_record(tmp_path, new_queue):
    with KstoreServer(tmp_path / "data", overrides=SMALL | {"kstore.defaults": "safe"}) as kstore:
        queue = new_queue(kstore.port)
        queue.produce(1, *[10_000] * 100)
        holder, member = queue.member("holder"), queue.member()
        assert holder.take(max_records=1) == [(0, 0, 1)]
        while ranges := member.fetch(max_wait_ms=1000):
            assert member.acknowledge(*((first, last, ACCEPT) for first, last, _ in ranges)) == "NONE"
        assert (holder.leave((0, 0, RELEASE)), queue.offsets()) == ("NONE", {0: (0, 1)})
        queue.produce(2)
        kstore.stop()
        with KafkaBroker(KAFKA_4, tmp_path / "data", overrides=SMALL) as kafka:
            queue.move_to(kafka.port)
            member, found = queue.member(), {}
            while len(found) < 3:
                found |= by_offset(ranges := member.take())
                assert member.acknowledge(*((first, last, ACCEPT) for first, last, _ in ranges)) == "NONE"
            assert found == {0: 2, 1_000_001: 1, 1_000_002: 1}


@pytest.mark.slow
def test_reset_under_kafka_is_not_taken_for_a_lost_tail(tmp_path, new_queue):
    with KstoreServer(tmp_path / "data", overrides=SMALL) as kstore:
        queue = new_queue(kstore.port)
        opened(queue)
        kstore.stop()
        with KafkaBroker(KAFKA_4, tmp_path / "data", overrides=SMALL) as kafka:
            queue.move_to(kafka.port)
            wait(lambda: queue.client.fetch(queue.name, 0).error_code == 0)
            queue.produce(4)
            member = queue.member()
            assert (member.take(), queue.reset(2)) == ([(1, 4, 1)], "NONE")
            assert member.acknowledge((1, 4, ACCEPT)) != "NONE"
            assert (member.take(), member.leave((2, 4, ACCEPT))) == ([(2, 4, 1)], "NONE")
            kafka.stop()
        kstore.start()
        queue.move_to(kstore.port)
        queue.produce(1)
        assert queue.member().take() == [(5, 5, 1)]


@pytest.mark.slow
def test_acceptances_of_a_kafka_leader_with_an_old_epoch_stay(tmp_path, new_queue):
    """The removal of a replica raises the epoch, and keeps the leader."""
    with Quorum(KAFKA_4, tmp_path / "controllers") as quorum:
        kstore = KstoreServer(tmp_path / "kstore", overrides=quorum.broker_settings(1) | SMALL)
        with running(kstore, kafka := quorum.kafka_broker(tmp_path / "kafka", 2, overrides=SMALL)):
            queue = new_queue(kafka.port)

            def reassign(*steps):
                for replicas in steps:
                    topics = [{"name": queue.name, "partitions": [{"partition_index": 0, "replicas": replicas}]}]
                    ask(queue.client, "AlterPartitionReassignments", 0, topics=topics)
                    for broker in (kstore, kafka):
                        wait_for_isr([broker], queue.name, set(replicas))
                wait(lambda: queue.connect().fetch(queue.name, 0).error_code == 0)

            reassign([2, 1], [2])
            member = opened(queue)
            reassign([2, 1], [2])
            queue.produce(4)
            assert (member.take(), member.leave((1, 4, ACCEPT))) == ([(1, 4, 1)], "NONE")
            queue.port = kstore.port
            reassign([1])
            queue.produce(1)
            assert queue.member().take() == [(5, 5, 1)]


@pytest.mark.slow
def test_each_role_works_on_kafka_and_on_kstore_in_a_default_cluster(tmp_path, new_queue):
    settings = SMALL | {"offsets.topic.num.partitions": "2", "share.coordinator.state.topic.num.partitions": "2"}
    with Quorum(KAFKA_4, tmp_path / "controllers") as quorum:
        kstore = KstoreServer(tmp_path / "kstore", overrides=quorum.broker_settings(1) | settings)
        with running(kstore, quorum.kafka_broker(tmp_path / "kafka", 2, overrides=settings)):
            seen = set()
            while len(seen) < 2**3:
                seen.add(work_in_cluster(new_queue(kstore.port)))
            assert errors_of(kstore) == []
            assert "last known settings" not in kstore.log_file.read_text()


def work_in_cluster(queue):
    """Returns the ports of the three roles."""
    metadata = ask(queue.client, "Metadata", 12, topics=[{"name": queue.name}])
    [queue.port] = [
        each.port for each in metadata.brokers if each.node_id == metadata.topics[0].partitions[0].leader_id
    ]
    wait(lambda: queue.connect().fetch(queue.name, 0).error_code == 0)
    member = opened(queue)
    queue.produce(3)
    assert (member.take(), member.acknowledge((1, 3, RELEASE, ACCEPT, RELEASE))) == ([(1, 3, 1)], "NONE")
    assert queue.offsets() == {0: (1, 2)}
    assert (member.take(), queue.reset(2)) == ([(1, 1, 2), (3, 3, 2)], "NONE")
    assert (member.acknowledge((1, 1, ACCEPT)), member.take()) == ("NOT_LEADER_OR_FOLLOWER", [(2, 3, 1)])
    assert (member.leave((2, 3, ACCEPT)), queue.delete_group()) == ("NONE", "NONE")
    key = str(ShareKey(queue.name, queue.topic_id, 0))
    [found] = ask(queue.client, "FindCoordinator", 6, key_type=2, coordinator_keys=[key]).coordinators
    return queue.client.socket.getpeername()[1], queue.port, found.port


@pytest.mark.slow
@pytest.mark.parametrize("longest_ms", [None, "3600000"])
def test_long_lock_under_kraft_needs_the_key_that_the_refusal_names(tmp_path, capfd, longest_ms):
    key = "group.share.max.record.lock.duration.ms"
    with Quorum(KAFKA_4, tmp_path / "controllers", overrides={key: longest_ms} if longest_ms else {}) as quorum:
        server = KstoreServer(tmp_path / "kstore", overrides=quorum.broker_settings(1))
        with running(server):
            words = ["workers", "--set", "share.record.lock.duration.ms=1h", "--dead-letters", "-b", server.bootstrap]
            ran = Kstore(capfd)("groups", "config", *words)
    assert (ran.status, f"{key}. Under KRaft" in ran.err) == ((0, False) if longest_ms else (1, True)), ran.err
