"""Restarts, failovers, damage and slips of an operator make records return at most. They never skip one."""

import os
import shutil

import pytest
from confluent_kafka import Producer

from kstore.cli.commands.log.repair import repair
from kstore.errors import UnknownServerError
from kstore.server.shares import dead_letters, state_client
from kstore.server.shares.letter_batches import OMISSION, UNREADABLE
from kstore.testing import EphemeralCluster
from tests.fix_broker import UNFLUSHED
from tests.server.access.requests import ask
from tests.server.shares.share_clients import ACCEPT, REJECT, RELEASE, SMALL, letters, wait

STATES = "__share_group_state"
SEGMENT = f"{0:020}.log"


@pytest.fixture
def server(start_kstore):
    return start_kstore(overrides=SMALL)


@pytest.fixture
def unflushed_server(start_kstore):
    """It has no journal, which would bring a lost tail back."""
    return start_kstore(overrides=SMALL | UNFLUSHED)


def accept_all(queue, *sizes):
    member = queue.member()
    assert member.fetch() == []
    queue.produce(*sizes)
    [(first, last, _)] = member.take()
    assert member.acknowledge((first, last, ACCEPT)) == "NONE"
    return member


def restart(server, queue):
    server.start()
    queue.move_to(server.port)
    queue.subscribe()


@pytest.mark.parametrize("end", ["kill", "stop"])
def test_acknowledgements_survive_and_the_end_of_a_broker_is_no_failed_delivery(server, new_queue, end):
    queue = new_queue(server.port, share_delivery_count_limit=2)
    queue.produce(6)
    member = queue.member()
    member.take()
    assert member.fetch((0, 2, ACCEPT, RELEASE, REJECT), (4, 4, ACCEPT)) == [(1, 1, 2)]
    getattr(server, end)()
    restart(server, queue)
    member = queue.member()
    assert (member.take(), member.take()) == ([(1, 1, 2)], [(3, 3, 1), (5, 5, 1)])


def test_new_records_at_the_offsets_of_a_lost_tail_are_delivered(unflushed_server, new_queue):
    server = unflushed_server
    queue = new_queue(server.port)
    accept_all(queue, 3, 3)
    server.kill()
    file = server.partition_directory(queue.name) / SEGMENT
    os.truncate(file, file.stat().st_size // 2)
    restart(server, queue)
    queue.produce(10)
    assert queue.member().take() == [(3, 12, 1)]


def test_acceptances_before_a_lost_tail_stay(unflushed_server, new_queue):
    server = unflushed_server
    queue = new_queue(server.port)
    queue.produce(3, 3)
    member = queue.member()
    assert (member.take(), member.leave((1, 5, ACCEPT))) == ([(0, 5, 1)], "NONE")
    server.kill()
    file = server.partition_directory(queue.name) / SEGMENT
    os.truncate(file, file.stat().st_size // 2)
    restart(server, queue)
    queue.produce(4)
    assert (queue.member().take(), queue.offsets()) == ([(0, 0, 2), (3, 6, 1)], {0: (0, 5)})


def flip_in_batch(server, queue, index, count, position, mask):
    """The log has `count` batches of one size."""
    with (server.partition_directory(queue.name) / SEGMENT).open("r+b") as file:
        data = file.read()
        position = file.seek(len(data) // count * index + position)
        file.write(bytes([data[position] ^ mask]))


@pytest.mark.parametrize(("position", "mask"), [(2, 1), (7, 4), (23, 16)], ids=["far base", "near base", "delta"])
def test_damaged_offsets_of_a_batch_skip_no_record(server, new_queue, position, mask):
    queue = new_queue(server.port)
    member = accept_all(queue, 2)
    queue.produce(*[2] * 5)
    flip_in_batch(server, queue, 1, 6, position, mask)
    assert (member.fetch(max_records=1), queue.offsets()) == ("CORRUPT_MESSAGE", {0: (2, 10)})
    assert "damaged offsets" in server.log_file.read_text()


def test_damaged_batch_is_not_handed_out_and_a_reset_passes_it(server, new_queue):
    queue = new_queue(server.port)
    queue.produce(2, 2, 2)
    flip_in_batch(server, queue, 1, 3, 61, 64)
    member = queue.member()
    assert (member.take(), member.sent_offsets) == ([(0, 1, 1)], [0, 1])
    assert (member.fetch((0, 1, ACCEPT)), queue.offsets()) == ("CORRUPT_MESSAGE", {0: (2, 4)})
    assert "damaged batch at offsets 2 to 3" in server.log_file.read_text()
    assert (queue.reset(4), queue.member("b").take()) == ("NONE", [(4, 5, 1)])


@pytest.mark.parametrize("end", ["commit_transaction", "abort_transaction"])
def test_marker_alone_is_not_acquired(broker, new_queue, end):
    queue = new_queue(broker.port)
    producer = Producer({"bootstrap.servers": f"127.0.0.1:{broker.port}", "transactional.id": queue.name})
    producer.init_transactions(60)
    producer.begin_transaction()
    producer.produce(queue.name, b"job")
    producer.flush(60)
    member = queue.member()
    assert (member.take(), member.acknowledge((0, 0, ACCEPT))) == ([(0, 0, 1)], "NONE")
    getattr(producer, end)(60)
    wait(lambda: member.fetch() == [] and queue.offsets() == {0: (2, 0)})


def test_start_beyond_the_log_moves_to_its_end(broker, new_queue):
    queue = new_queue(broker.port)
    queue.produce(3)
    member = queue.member()
    assert (queue.reset(100), member.fetch()) == ("NONE", [])
    queue.produce(2)
    assert member.take() == [(3, 4, 1)]


@pytest.mark.extended
def test_group_goes_on_after_a_restore_of_the_metadata_log(server, new_queue, tmp_path):
    queue, metadata = new_queue(server.port), server.partition_directory("__cluster_metadata")
    accept_all(queue, 3)
    server.kill()
    backup = shutil.copytree(metadata, tmp_path / "backup")
    restart(server, queue)
    assert queue.member().fetch() == []
    server.stop()
    shutil.rmtree(metadata)
    shutil.move(backup, metadata)
    restart(server, queue)
    queue.produce(2)
    assert queue.member().take() == [(3, 4, 1)]


@pytest.mark.extended
def test_new_records_are_delivered_after_a_restore_of_one_log_directory(start_kstore, new_queue, tmp_path):
    server = start_kstore(
        overrides=SMALL | {"log.dirs": f"{tmp_path}/a,{tmp_path}/b", "metadata.log.dir": f"{tmp_path}/m"}
    )
    queue = new_queue(server.port)
    [[disk], [other]] = ([each.parent for each in tmp_path.glob(f"*/{name}-0")] for name in (queue.name, STATES))
    assert disk != other
    accept_all(queue, 3)
    server.stop()
    backup = shutil.copytree(disk, tmp_path / "backup")
    restart(server, queue)
    accept_all(queue, 10)
    server.stop()
    shutil.rmtree(disk)
    shutil.move(backup, disk)
    restart(server, queue)
    queue.produce(5)
    assert queue.member().take() == [(3, 7, 1)]


def test_letter_in_a_compacted_topic_gets_a_key(broker, new_queue):
    queue = new_queue(broker.port, errors_deadletterqueue_topic_name="dlq.keyed")
    queue.client.create_topic("dlq.keyed", errors_deadletterqueue_group_enable="true", cleanup_policy="compact")
    queue.produce(1)
    member = queue.member()
    assert (member.take(), member.acknowledge((0, 0, REJECT))) == ([(0, 0, 1)], "NONE")
    wait(lambda: queue.offsets() == {0: (1, 0)})
    assert [key for key, _, _ in letters(queue.client, "dlq.keyed")] == [f"{queue.name}-0-0".encode()]


@pytest.mark.parametrize("position", [8, 16, 65], ids=["length", "magic", "record"])
def test_damaged_record_gets_a_letter_without_a_copy(server, new_queue, position):
    settings = {"errors_deadletterqueue_topic_name": "dlq.jobs", "errors_deadletterqueue_copy_record_enable": "true"}
    queue = new_queue(server.port, **settings)
    queue.client.create_topic("dlq.jobs", errors_deadletterqueue_group_enable="true")
    queue.produce(1, 1)
    member = queue.member()
    member.take()
    flip_in_batch(server, queue, 1, 2, position, 128)
    assert member.acknowledge((0, 1, REJECT)) == "NONE"
    wait(lambda: queue.offsets() == {0: (2, 0)})
    found = [(value, headers.get(OMISSION)) for _, value, headers in letters(queue.client, "dlq.jobs")]
    assert found == [(b"job", None), (None, UNREADABLE)]


def test_letter_is_tried_again_after_an_unknown_error(broker, new_queue, monkeypatch):
    async def fail_once(*arguments):
        monkeypatch.undo()
        raise UnknownServerError("of another broker")

    monkeypatch.setattr(dead_letters, "_produce", fail_once)
    queue = new_queue(broker.port, errors_deadletterqueue_topic_name="dlq.again")
    queue.client.create_topic("dlq.again", errors_deadletterqueue_group_enable="true")
    queue.produce(1)
    member = queue.member()
    assert (member.take(), member.acknowledge((0, 0, REJECT))) == ([(0, 0, 1)], "NONE")
    wait(lambda: letters(queue.client, "dlq.again"))


def test_load_without_a_coordinator_ends_when_its_members_have_left(start_broker, new_queue, monkeypatch):
    monkeypatch.setattr(state_client, "RETRY_FOR_MS", 50)
    broker = start_broker(overrides=SMALL | {"share.coordinator.write.timeout.ms": "500"})
    member, context = new_queue(broker.port).member(), broker.app.context
    context.replicas.get(STATES, 0).awaits_epoch = True
    assert member.fetch() == []
    member.client.close()
    wait(lambda: not context.shares.sessions.groups)


def test_new_bounds_of_the_broker_limit_a_stored_value(server, new_queue):
    queue = new_queue(server.port, share_record_lock_duration_ms=60_000)
    server.stop()
    server.overrides |= {"group.share.max.record.lock.duration.ms": "40000"}
    restart(server, queue)
    assert accept_all(queue, 1).response.acquisition_lock_timeout_ms == 40_000


@pytest.mark.extended
def test_reset_that_no_leader_has_read_holds_in_a_later_epoch(server, new_queue):
    queue = new_queue(server.port)
    for _ in range(2):
        queue.produce(5)
        assert queue.reset(8) == "NONE"
        server.kill()
        restart(server, queue)
    assert queue.member().take() == [(8, 9, 1)]


@pytest.mark.parametrize("slip", ["removed", "flipped"])
def test_records_return_after_the_loss_of_their_state(server, new_queue, slip):
    queue = new_queue(server.port, share_auto_offset_reset="latest")
    accept_all(queue, 3).leave()
    queue.reset(1)
    size = (file := server.partition_directory(STATES) / SEGMENT).stat().st_size
    new_queue(server.port, partitions=100)  # The start of a broker checks the end of a log.
    server.stop()
    if slip == "removed":
        shutil.rmtree(file.parent)
        server.start()
        server.stop()
        assert repair(str(file.parent.parent), None, may_give_up=True, executes=True) == 0
    else:
        data = bytearray(file.read_bytes())
        data[size - 9] ^= 1
        file.write_bytes(data)
    restart(server, queue)
    assert queue.member().take() == [(0, 2, 1)]
    assert "delivered again" in server.log_file.read_text()


def test_topic_of_the_same_name_inherits_no_state(broker, new_queue):
    queue = new_queue(broker.port)
    member = accept_all(queue, 5)
    ask(queue.client, "DeleteTopics", 4, topic_names=[queue.name])
    assert member.fetch() == "UNKNOWN_TOPIC_ID"
    queue = new_queue(broker.port, queue.name)
    queue.produce(7)
    assert (queue.member("b").fetch(), queue.offsets()) == ([(0, 6, 1)], {0: (0, 7)})


@pytest.mark.parametrize("change", ["reset", "delete_offsets", "delete_group"])
def test_change_holds_although_a_frozen_member_keeps_its_session(broker, new_queue, change):
    queue = new_queue(broker.port)
    accept_all(queue, 5)
    assert getattr(queue, change)(*[0] * (change == "reset")) == "NONE"
    queue.subscribe()
    assert queue.member("b").take() == [(0, 4, 1)]


def test_old_states_are_deleted_from_the_log(start_broker, new_queue):
    settings = SMALL | {"share.coordinator.state.topic.prune.interval.ms": "20"}
    broker = start_broker(overrides=settings)
    queue = new_queue(broker.port)
    accept_all(queue, 5)
    stored = broker.app.context.replicas.get(STATES, 0).log
    wait(lambda: stored.log_end_offset - stored.log_start_offset <= 2)
    broker.stop()
    queue.move_to(start_broker(overrides=settings).port)
    assert queue.offsets() == {0: (5, 0)}


def test_letter_that_waits_for_its_topic_is_written_after_a_restart(start_broker, new_queue):
    broker = start_broker(overrides=SMALL)
    queue = new_queue(broker.port, errors_deadletterqueue_topic_name="dlq.jobs")
    queue.client.create_topic("dlq.jobs", errors_deadletterqueue_group_enable="true")
    broker.app.context.replicas.get("dlq.jobs", 0).awaits_epoch = True
    queue.produce(1)
    member = queue.member()
    assert (member.take(), member.acknowledge((0, 0, REJECT)), queue.offsets()) == ([(0, 0, 1)], "NONE", {0: (0, 1)})
    broker.stop()
    queue.move_to(start_broker(overrides=SMALL).port)
    assert queue.member().fetch() == []
    wait(lambda: len(letters(queue.client, "dlq.jobs")) == 1 and queue.offsets() == {0: (1, 0)})


def test_acknowledgement_is_not_confirmed_before_it_is_written(start_broker, new_queue, monkeypatch):
    monkeypatch.setattr(state_client, "RETRY_FOR_MS", 50)
    broker = start_broker(overrides=SMALL)
    queue = new_queue(broker.port)
    queue.produce(1, 1)
    member, states = queue.member(), broker.app.context.replicas.get(STATES, 0)
    member.take(max_records=1)
    states.awaits_epoch = True  # as with a full disk
    assert [member.acknowledge((0, 0, ACCEPT)) for _ in range(2)] == ["COORDINATOR_NOT_AVAILABLE"] * 2
    assert member.fetch() == []
    states.awaits_epoch = False
    assert (member.take(), queue.offsets()) == ([(1, 1, 1)], {0: (1, 1)})


def test_roles_move_between_the_brokers_of_a_cluster(new_queue):
    with EphemeralCluster() as cluster:
        ports = {number: int(address.rpartition(":")[2]) for number, address in cluster.brokers.items()}
        cluster.create_topic("jobs")
        cluster.configure_group("jobs", {"share.auto.offset.reset": "earliest"})
        queue = new_queue(ports[cluster.leader("jobs")], "jobs", topic_id=cluster._nodes.image.topics["jobs"].id)
        queue.produce(9)
        for last in (8, 7, 6):
            member = queue.member()
            assert member.take() == [(0, last, 1)]
            for _ in range(2):
                cluster.faults.move_leader(STATES)
            assert member.acknowledge((last, last, ACCEPT)) == "NONE"
            queue.port = ports[leader := cluster.faults.move_leader("jobs")]
            assert member.acknowledge((0, 0, ACCEPT)) == "NOT_LEADER_OR_FOLLOWER"
            assert member.parts[0].current_leader.leader_id == leader
            wait(lambda last=last: queue.offsets() == {0: (0, last)})
