"""Share groups with the safe defaults skip no record, and give none up."""

import pytest
from confluent_kafka import Producer

from kstore.clock import ManualClock
from kstore.common.steps import finish
from kstore.log.queues.deliveries import AVAILABLE
from kstore.server.responses.problems import find_problems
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


def test_status_names_the_record_that_holds_a_partition_up(broker, new_queue, kstore):
    queue = new_queue(broker.port, share_partition_max_record_locks=100)
    queue.produce(1)
    member = queue.member()
    member.take()
    member.acknowledge((0, 0, RELEASE))
    assert held(broker) == []
    queue.produce(99, 1)
    assert (member.fetch(), member.acknowledge((1, 99, ACCEPT))) == ([(1, 99, 1)], "NONE")
    later(broker, queue, 100)
    fail(broker, queue, member, 6)
    ran = kstore("cluster", "status", "--wait", "30", "-b", f"127.0.0.1:{broker.port}")
    assert ran.status == 0
    assert f"Record keeps failing: {queue.name}-0, offset 0" in ran.out
    assert "it has been delivered 7 times, and later records wait for it" in ran.out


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
