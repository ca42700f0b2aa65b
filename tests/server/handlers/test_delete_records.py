"""DeleteRecords against a live broker."""

import asyncio
import errno

import pytest

from kstore.errors import KafkaStorageError
from kstore.log.storage import offset_checkpoint
from kstore.protocol.messages.delete_records import DeleteRecordsRequest
from tests.durable.crashed import copy_running
from tests.fix_broker import batch, produce_request

NONE, OUT_OF_RANGE, UNKNOWN_TOPIC, NOT_LEADER, TIMED_OUT, INVALID_TOPIC, POLICY_VIOLATION = 0, 1, 3, 6, 7, 17, 44
EARLIEST = -2


def delete(client, topic, offset, *, partition=0, version=2):
    wanted = DeleteRecordsRequest.DeleteRecordsPartition(partition_index=partition, offset=offset)
    request = DeleteRecordsRequest(
        topics=[DeleteRecordsRequest.DeleteRecordsTopic(name=topic, partitions=[wanted])], timeout_ms=1000
    )
    (result,) = client.ask(request, version).topics[0].partitions
    assert result.partition_index == partition
    return result.error_code, result.low_watermark


def filled(client, topic, **configs):
    client.create_topic(topic, **configs)
    for index in range(5):
        client.produce(topic, batch(b"%d" % index))


@pytest.mark.parametrize("version", range(3))
def test_delete_records_removes_records_before_the_offset(client, version):
    topic = f"cut.{version}"
    filled(client, topic)
    assert delete(client, topic, 3, version=version) == (NONE, 3)
    assert client.fetch(topic, 2).error_code == OUT_OF_RANGE
    assert client.values(topic, 3) == [b"3", b"4"]
    assert client.fetch(topic, 3).log_start_offset == 3


def test_minus_one_is_the_high_watermark(client):
    filled(client, "all")
    assert delete(client, "all", -1) == (NONE, 5)
    assert client.values("all", 5) == []


def test_delete_records_below_the_log_start_changes_nothing(client):
    filled(client, "twice.cut")
    delete(client, "twice.cut", 3)
    assert delete(client, "twice.cut", 1) == (NONE, 3)


@pytest.mark.parametrize("offset", [6, 2**62, -2, -(2**63)])
def test_an_offset_outside_the_log_is_refused(client, offset):
    topic = f"range.{offset}"
    filled(client, topic)
    assert delete(client, topic, offset) == (OUT_OF_RANGE, -1)
    assert len(client.values(topic)) == 5


def test_delete_records_refuses_compacted_topics(client):
    filled(client, "compacted", cleanup_policy="compact")
    assert delete(client, "compacted", 3) == (POLICY_VIOLATION, -1)
    filled(client, "both", cleanup_policy="compact,delete")
    assert delete(client, "both", 3) == (NONE, 3)


def test_unknown_partitions_return_an_error(client):
    filled(client, "one.partition")
    assert delete(client, "one.partition", 1, partition=1) == (UNKNOWN_TOPIC, -1)
    assert delete(client, "one.partition", 1, partition=-1) == (UNKNOWN_TOPIC, -1)
    assert delete(client, "nobody", 1) == (UNKNOWN_TOPIC, -1)


def test_internal_topics_are_not_deleted_from(client):
    client.create_topic("__consumer_offsets")
    assert delete(client, "__consumer_offsets", -1) == (INVALID_TOPIC, -1)


def test_several_partitions_are_answered_each(client):
    client.create_topic("several", 3)
    client.produce("several", batch(b"a", b"b"), partition=1)
    Wanted = DeleteRecordsRequest.DeleteRecordsPartition
    request = DeleteRecordsRequest(
        topics=[
            DeleteRecordsRequest.DeleteRecordsTopic(
                name="several", partitions=[Wanted(partition_index=index, offset=1) for index in range(4)]
            )
        ]
    )
    results = client.ask(request, 2).topics[0].partitions
    codes = {result.partition_index: result.error_code for result in results}
    assert codes == {0: OUT_OF_RANGE, 1: NONE, 2: OUT_OF_RANGE, 3: UNKNOWN_TOPIC}


def test_log_starts_move_at_once_and_the_loop_runs_between_their_files(start_broker, monkeypatch):
    def write_notes(*_):
        events.append([log.log_start_offset for log in logs])
        asyncio.get_running_loop().call_soon(events.append, "other request")

    events, broker = [], start_broker()
    client = broker.connect()
    wanted = [DeleteRecordsRequest.DeleteRecordsPartition(partition_index=0, offset=1)]
    topics = [DeleteRecordsRequest.DeleteRecordsTopic(name=name, partitions=wanted) for name in ("one", "two")]
    for topic in topics:
        filled(client, topic.name)
    logs = broker.call(lambda app: [app.context.replicas.get(topic.name, 0).log for topic in topics])
    monkeypatch.setattr("kstore.server.time_slices.SLICE_S", -1)
    monkeypatch.setattr("kstore.log.partition.partition_log.write_notes", write_notes)
    response = client.ask(DeleteRecordsRequest(topics=topics), 2)
    assert [topic.partitions[0].low_watermark for topic in response.topics] == [1, 1]
    assert events == 2 * [[1, 1], "other request"]


def test_deleted_records_stay_deleted_after_a_restart(start_broker):
    first = start_broker()
    filled(first.connect(), "kept.cut")
    delete(first.connect(), "kept.cut", 4)
    first.stop()
    client = start_broker().connect()
    assert client.fetch("kept.cut", 4).log_start_offset == 4
    assert client.values("kept.cut", 4) == [b"4"]


def test_files_have_the_log_start_at_the_response(start_broker, tmp_path):
    first = start_broker()
    filled(first.connect(), "killed")
    assert delete(first.connect(), "killed", 4) == (NONE, 4)
    first.call(lambda app: copy_running(app.logs.dirs[0].path, tmp_path / "after-kill"))
    client = start_broker(tmp_path / "after-kill").connect()
    assert client.fetch("killed", 4).log_start_offset == 4


def test_log_start_that_cannot_be_stored_is_not_confirmed(start_broker, monkeypatch):
    def refuse(*_):
        raise OSError(errno.ENOSPC, "no space")

    client = start_broker().connect()
    filled(client, "refused")
    with monkeypatch.context() as patched:
        patched.setattr(offset_checkpoint, "write_offsets", refuse)
        assert delete(client, "refused", 4) == (KafkaStorageError.code, -1)
    assert delete(client, "refused", 4) == (NONE, 4)


# Followers must delete the records too


def with_follower(broker, topic):
    """Broker 2 follows, is alive and in sync."""

    def change(app):
        partition = app.context.replicas.get(topic, 0)
        leading = {"broker_id": 1, "epoch": 1, "replicas": (1, 2), "isr": frozenset({1, 2}), "alive": {1, 2}}
        app.context.effects.deliver(partition.become_leader(**leading))
        follower_begins_at(app, topic, 0)

    broker.call(change)


def follower_begins_at(app, topic, start):
    partition = app.context.replicas.get(topic, 0)
    end = partition.log.log_end_offset
    told = {"log_start_offset": start, "leader_end": end, "broker_epoch": 1, "monotonic_ms": app.clock.monotonic_ms()}
    app.context.effects.deliver(partition.leader.on_follower_fetch(2, end, **told))
    app.context.effects.end_turn()


def send_delete(client, topic, offset, timeout_ms):
    wanted = DeleteRecordsRequest.DeleteRecordsPartition(partition_index=0, offset=offset)
    topics = [DeleteRecordsRequest.DeleteRecordsTopic(name=topic, partitions=[wanted])]
    client.send(DeleteRecordsRequest(topics=topics, timeout_ms=timeout_ms), 2)


def received(client):
    (result,) = client.receive().topics[0].partitions
    return result.error_code, result.low_watermark


def test_deletion_of_all_records_spares_the_next_request_of_its_connection(broker, client):
    def send_both(_app):
        send_delete(client, "in.order", -1, 20_000)
        client.send(produce_request({("in.order", 0): batch(b"later")}), 9)

    filled(client, "in.order")
    broker.call(send_both)  # on the event loop, so that one read gets both
    assert received(client) == (NONE, 5)
    client.receive()
    assert client.values("in.order", 5) == [b"later"]


def test_delete_records_waits_for_the_followers(broker, client):
    """Otherwise a follower that becomes the leader could serve the deleted records again."""
    filled(client, "followed")
    with_follower(broker, "followed")
    send_delete(client, "followed", 3, 20_000)
    broker.wait_for(lambda app: len(app.context.effects.deletes) == 1)
    broker.call(lambda app: follower_begins_at(app, "followed", 2))
    assert broker.call(lambda app: len(app.context.effects.deletes)) == 1
    broker.call(lambda app: follower_begins_at(app, "followed", 4))
    assert received(client) == (NONE, 3)


def test_waiting_delete_records_times_out(broker, client):
    filled(client, "slow")
    with_follower(broker, "slow")
    send_delete(client, "slow", 3, 30)
    assert received(client) == (TIMED_OUT, -1)


def test_waiting_delete_records_fails_after_a_leader_change(broker, client):
    filled(client, "lost")
    with_follower(broker, "lost")
    send_delete(client, "lost", 3, 20_000)
    broker.wait_for(lambda app: len(app.context.effects.deletes) == 1)

    def follow(app):
        app.context.effects.deliver(app.context.replicas.get("lost", 0).become_follower(leader_id=2, epoch=2))

    broker.call(follow)
    assert received(client) == (NOT_LEADER, -1)


def test_records_of_a_topic_without_a_cleanup_policy_are_deleted(client):
    filled(client, "kept", cleanup_policy="")
    assert delete(client, "kept", 3) == (NONE, 3)


@pytest.mark.parametrize(("follower_start", "expected"), [(3, (NONE, 3)), (0, (NOT_LEADER, -1))])
def test_leader_change_affects_only_a_partition_that_still_waits(broker, client, follower_start, expected):
    moved, slow = names = f"moved.{follower_start}", f"slow.{follower_start}"
    wanted = [DeleteRecordsRequest.DeleteRecordsPartition(partition_index=0, offset=3)]
    for name in names:
        filled(client, name)
        with_follower(broker, name)
    topics = [DeleteRecordsRequest.DeleteRecordsTopic(name=name, partitions=wanted) for name in names]
    client.send(DeleteRecordsRequest(topics=topics, timeout_ms=60_000), 2)
    broker.wait_for(lambda app: len(app.context.effects.deletes) > 0)

    def move_one_and_finish_the_other(app):
        follower_begins_at(app, moved, follower_start)
        app.context.effects.deliver(app.context.replicas.get(moved, 0).become_follower(leader_id=2, epoch=2))
        follower_begins_at(app, slow, 3)

    broker.call(move_one_and_finish_the_other)
    results = [topic.partitions[0] for topic in client.receive().topics]
    assert [(each.error_code, each.low_watermark) for each in results] == [expected, (NONE, 3)]
