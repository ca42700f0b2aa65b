"""Share groups with the safe defaults skip no record, and give none up."""

import pytest
from confluent_kafka import Producer

from kstore import LogStore, Message
from kstore.clock import ManualClock
from kstore.common.steps import finish
from kstore.log.queues.deliveries import AVAILABLE
from kstore.server.network.listener import SWEEP_MS
from kstore.server.responses.problems import find_problems
from kstore.server.shares import silent_members
from tests.cli.run import Kstore
from tests.server.access.requests import ask
from tests.server.shares.share_clients import ACCEPT, GROUP_RESOURCE, REJECT, RELEASE, SMALL, letters, wait

SAFE = SMALL | {"kstore.defaults": "safe"}
LONGEST_DELAY_MS = 30_000
DELETE = 1


@pytest.fixture
def kstore(capfd):
    return Kstore(capfd)


@pytest.fixture
def broker(start_broker):
    return start_broker(overrides=SAFE, clock=ManualClock())


def on_partition(broker, queue, act):
    def call(app):
        (share,) = app.context.shares.sessions.groups[queue.name].partitions.values()
        return act(share, app.clock)

    return broker.call(call)


def later(broker, queue, milliseconds):
    def pass_time(share, clock):
        clock.advance(milliseconds)
        share.expire(clock.monotonic_ms())

    on_partition(broker, queue, pass_time)


def end_next_delay(share, clock):
    clock.advance(share.window.next_expiry_ms() - clock.monotonic_ms())
    share.expire(clock.monotonic_ms())


def fail(broker, queue, member, times):
    """Releases the first record that many times. Returns its last delivery count."""
    for _ in range(times):
        [(first, last, count)] = member.fetch()
        assert member.acknowledge((first, last, RELEASE)) == "NONE"
        later(broker, queue, LONGEST_DELAY_MS)
    return count


def held(broker):
    problems = broker.call(lambda app: finish(find_problems(app.context)))
    return [(each.first_offset, each.detail) for each in problems if each.kind == "held-share-group"]


def unset(queue, key):
    resource = {"resource_type": GROUP_RESOURCE, "resource_name": queue.name}
    configs = [{"name": key, "config_operation": DELETE, "value": None}]
    ask(queue.client, "IncrementalAlterConfigs", 1, resources=[resource | {"configs": configs}])


def test_new_group_gets_the_waiting_records_but_none_of_an_open_transaction(broker, new_queue):
    queue = new_queue(broker.port)
    unset(queue, "share.auto.offset.reset")
    queue.produce(2)
    producer = Producer({"bootstrap.servers": f"127.0.0.1:{broker.port}", "transactional.id": queue.name})
    producer.init_transactions(60)
    producer.begin_transaction()
    producer.produce(queue.name, b"job")
    producer.flush(60)
    member = queue.member()
    assert (member.take(), member.fetch()) == ([(0, 1, 1)], [])
    producer.abort_transaction(60)
    wait(lambda: member.fetch((0, 1, ACCEPT)) == [] and queue.offsets() == {0: (4, 0)})


def test_delay_doubles_up_to_its_limit_and_the_record_is_never_given_up(broker, new_queue):
    queue = new_queue(broker.port)
    queue.produce(1)
    member = queue.member()
    assert member.take() == [(0, 0, 1)]
    for count in range(1, 30):
        assert member.acknowledge((0, 0, RELEASE)) == "NONE"
        later(broker, queue, min(100 << (count - 1), LONGEST_DELAY_MS) - 1)
        assert member.fetch() == []
        later(broker, queue, 1)
        assert member.fetch() == [(0, 0, count + 1)]
    assert (member.acknowledge((0, 0, ACCEPT)), queue.offsets(), held(broker)) == ("NONE", {0: (1, 0)}, [])


def test_end_of_a_delay_wakes_a_waiting_fetch(start_broker, new_queue):
    queue = new_queue(start_broker(overrides=SAFE).port)
    queue.produce(1)
    member = queue.member()
    member.take()
    assert member.fetch((0, 0, RELEASE), max_wait_ms=600_000) == [(0, 0, 2)]


def test_later_records_and_gaps_pass_a_delayed_record_without_finishing_it(broker, new_queue):
    queue = new_queue(broker.port)
    queue.produce(1)
    member = queue.member()
    member.take()
    queue.produce(2)
    assert member.fetch((0, 0, RELEASE)) == [(1, 2, 1)]
    on_partition(broker, queue, lambda share, _: share.window.skip_to(3))
    later(broker, queue, 100)
    assert member.fetch((1, 2, ACCEPT)) == [(0, 0, 2)]


def test_record_that_crashes_the_only_member_holds_no_others_back(broker, new_queue):
    queue, accepted = new_queue(broker.port), set()
    queue.produce(16)
    member = queue.member()
    ranges = member.take()
    for _ in range(200):
        if any(first <= 5 <= last for first, last, _ in ranges):
            member.client.close()
            broker.wait_for(lambda app: queue.name not in app.context.shares.sessions.groups)
            member = queue.member()
            assert member.fetch() == []
        elif ranges:
            assert member.acknowledge(*((first, last, ACCEPT) for first, last, _ in ranges)) == "NONE"
            accepted.update(*(range(first, last + 1) for first, last, _ in ranges))
        elif len(accepted) < 15:
            on_partition(broker, queue, end_next_delay)
        else:
            break
        ranges = member.fetch()
    assert accepted == set(range(16)) - {5}


def test_delivery_count_stays_within_its_16_bits(broker, new_queue):
    queue = new_queue(broker.port)
    queue.produce(1)
    member = queue.member()
    member.take()
    member.acknowledge((0, 0, ACCEPT))
    queue.produce(1)
    on_partition(broker, queue, lambda share, _: share.window.restore([(1, 1, AVAILABLE, 31_998)], 0))
    later(broker, queue, LONGEST_DELAY_MS)
    assert fail(broker, queue, member, 4) == 32_000


def test_records_pass_failing_ones_until_too_many_are_unfinished(broker, new_queue):
    queue = new_queue(broker.port, share_partition_max_record_locks=100)
    queue.produce(99, *[1] * 150)
    member = queue.member()
    assert member.take(max_records=99) == [(0, 98, 1)]
    member.acknowledge((0, 98, RELEASE))
    for offset in range(99, 240):
        assert (member.fetch(), member.acknowledge((offset, offset, ACCEPT))) == ([(offset, offset, 1)], "NONE")
    assert (member.fetch(), member.fetch((240, 240, RELEASE)), held(broker)) == ([(240, 240, 1)], [], [])
    later(broker, queue, 100)
    assert member.fetch(max_records=1) == [(0, 0, 2)]
    [(offset, reason)] = held(broker)
    assert (offset, "the first of 100 unfinished records, and later records wait" in reason) == (0, True)


def test_slow_failures_take_turns_with_each_other_and_with_good_records(broker, new_queue):
    """Each delivery lasts so long that all failing records are due again."""
    queue, good, bad = new_queue(broker.port), [], []
    queue.produce(1, 1, 1, 1, 1, 1, 1, 1)
    member = queue.member()
    ranges = member.take(max_records=1)
    for _ in range(30):
        [(offset, _, _)] = ranges
        (bad if offset < 3 else good).append(offset)
        assert member.acknowledge((offset, offset, RELEASE if offset < 3 else ACCEPT)) == "NONE"
        later(broker, queue, LONGEST_DELAY_MS)
        ranges = member.fetch(max_records=1)
    assert (good, set(bad[-3:])) == ([3, 4, 5, 6, 7], {0, 1, 2})


def stored_ranges(broker):
    def read(app):
        (runner,) = app.context.shares.loaded_runners()
        return [each for entry in runner.shard._entries.values() for each in entry.state().state_batches]

    return broker.call(read)


def test_state_behind_a_failing_record_stays_small_and_survives_a_restart(start_broker, new_queue, kstore):
    broker = start_broker(overrides=SAFE, clock=ManualClock())
    queue = new_queue(broker.port)
    queue.produce(1)
    member = queue.member()
    member.take()
    member.acknowledge((0, 0, RELEASE))
    later(broker, queue, 100)
    fail(broker, queue, member, 5)
    assert member.fetch() == [(0, 0, 7)]
    queue.produce(*[500] * 12)
    while ranges := member.fetch():
        [(first, last, _)] = ranges
        assert member.acknowledge((first, last, *[ACCEPT, REJECT] * 250)) == "NONE"
    assert (len(stored_ranges(broker)), member.leave((0, 0, RELEASE))) == (2, "NONE")
    broker.stop()
    broker = start_broker(overrides=SAFE, clock=ManualClock())
    wait(lambda: held(broker))
    ran = kstore("cluster", "status", "--wait", "30", "-b", f"127.0.0.1:{broker.port}")
    assert (ran.status, "it has been delivered 7 times" in ran.out) == (0, True)
    assert f"Record keeps failing: {queue.name}-0, offset 0" in ran.out
    queue.move_to(broker.port)
    queue.produce(1)
    member = queue.member()
    assert member.take() == [(6001, 6001, 1)]
    later(broker, queue, LONGEST_DELAY_MS)
    assert (member.fetch((6001, 6001, ACCEPT)), member.acknowledge((0, 0, ACCEPT))) == ([(0, 0, 8)], "NONE")
    assert (queue.offsets(), held(broker)) == ({0: (6002, 0)}, [])


def test_deleted_record_is_no_problem(start_broker, new_queue, kstore):
    broker = start_broker(overrides=SAFE, clock=ManualClock())
    queue = new_queue(broker.port)
    queue.produce(1)
    member = queue.member()
    member.take()
    member.acknowledge((0, 0, RELEASE))
    later(broker, queue, 100)
    fail(broker, queue, member, 5)
    member.leave()
    wait(lambda: held(broker))
    assert kstore("topics", "empty", queue.name, "-b", f"127.0.0.1:{broker.port}").status == 0
    wait(lambda: not held(broker))


def test_small_fetch_locks_and_gets_only_its_part_of_a_batch(broker, new_queue):
    queue = new_queue(broker.port)
    queue.produce(1000, value=bytes(100))
    first, second, usual = queue.member("a"), queue.member("b"), queue.member("c")
    assert (first.take(max_records=1), first.sent_offsets) == ([(0, 0, 1)], [0])
    assert (second.take(max_records=3), second.sent_offsets) == ([(1, 3, 1)], [1, 2, 3])
    assert usual.take() == [(4, 999, 1)]


def test_small_fetch_gets_no_offset_that_compaction_has_emptied(start_broker, new_queue, tmp_path):
    with LogStore.open(tmp_path / "data") as store:
        store.create("jobs", cleanup_policy="compact")
        (log := store.log("jobs")).extend([Message("job", key=key) for key in "aabbbcc"])
        log.compact()
    broker = start_broker(overrides=SAFE)
    queue = new_queue(broker.port, "jobs", topic_id=broker.call(lambda app: app.context.topics.image.topics["jobs"].id))
    member = queue.member()
    assert [member.take(max_records=1) for _ in range(3)] == [[(1, 1, 1)], [(4, 4, 1)], [(6, 6, 1)]]


@pytest.mark.parametrize("is_same_member", [False, True])
def test_small_fetch_leaves_the_emptied_offsets_of_an_earlier_fetch(start_broker, new_queue, tmp_path, is_same_member):
    with LogStore.open(tmp_path / "data") as store:
        store.create("jobs", cleanup_policy="compact")
        (log := store.log("jobs")).extend([Message("job", key=key) for key in "abbcc"])
        log.compact()
    broker = start_broker(overrides=SAFE, clock=ManualClock())
    queue = new_queue(broker.port, "jobs", topic_id=broker.call(lambda app: app.context.topics.image.topics["jobs"].id))
    large = queue.member("large")
    small = large if is_same_member else queue.member("small")
    assert large.take() == [(0, 4, 1)]
    assert large.acknowledge((0, 0, RELEASE)) == "NONE"
    later(broker, queue, LONGEST_DELAY_MS)
    assert small.take(max_records=1) == [(0, 0, 2)]
    assert large.acknowledge((1, 4, ACCEPT)) == "NONE"


def test_long_job_keeps_its_lock_and_its_connection_but_a_silent_member_does_not(start_broker, new_queue, monkeypatch):
    monkeypatch.setattr(silent_members, "CHECK_INTERVAL_S", 0.01)
    broker = start_broker(overrides=SAFE, clock=(clock := ManualClock()))
    queue = new_queue(broker.port, share_record_lock_duration_ms=3_600_000)
    queue.produce(3)
    busy, gone, silent, other = map(queue.member, ("busy", "gone", "silent", "other"))
    assert [each.take(max_records=1) for each in (busy, gone, silent)] == [[(0, 0, 1)], [(1, 1, 1)], [(2, 2, 1)]]
    epoch, *_ = [queue.heartbeat(member_id=name).member_epoch for name in ("busy", "gone", "silent")]
    queue.heartbeat(-1, "gone")  # as a client does after its max.poll.interval.ms
    for _ in range(2):
        clock.advance(30_000)
        epoch = queue.heartbeat(epoch, "busy").member_epoch
    broker.call(lambda app: app.context.groups.runner_for(queue.name).tick())
    wait(
        lambda: on_partition(
            broker, queue, lambda share, _: share.window.next_expiry_ms() < clock.monotonic_ms() + 1000
        )
    )
    later(broker, queue, 100)
    assert other.take() == [(2, 2, 2)]

    def close_idle_connections(app):
        for _ in range(app.context.config.connections_max_idle_ms // SWEEP_MS + 2):
            app.listeners.sweep()

    broker.call(close_idle_connections)
    assert busy.acknowledge((0, 0, ACCEPT)) == gone.acknowledge((1, 1, ACCEPT)) == "NONE"
    assert queue.client.socket.recv(1) == b""


def test_record_waits_for_its_refused_dead_letter(broker, new_queue):
    queue = new_queue(broker.port, errors_deadletterqueue_topic_name="dlq.jobs")
    queue.produce(1)
    member = queue.member()
    member.take()
    member.acknowledge((0, 0, RELEASE))
    later(broker, queue, 100)
    assert fail(broker, queue, member, 4) == 5
    wait(lambda: held(broker))
    assert "there is no topic 'dlq.jobs'" in held(broker)[0][1]
    assert queue.offsets()[0][0] == 0
    queue.client.create_topic("dlq.jobs", errors_deadletterqueue_group_enable="true")
    wait(lambda: queue.offsets() == {0: (1, 0)})
    assert (len(letters(queue.client, "dlq.jobs")), held(broker)) == (1, [])


def test_removing_the_dead_letter_topic_gives_a_waiting_record_up(broker, new_queue):
    queue = new_queue(broker.port, errors_deadletterqueue_topic_name="dlq.jobs")
    queue.produce(1)
    member = queue.member()
    assert (member.take(), member.acknowledge((0, 0, REJECT))) == ([(0, 0, 1)], "NONE")
    wait(lambda: held(broker))
    unset(queue, "errors.deadletterqueue.topic.name")
    wait(lambda: queue.offsets() == {0: (1, 0)})
