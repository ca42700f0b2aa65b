"""Share groups on a tiered topic."""

import pytest

from kstore.clock import ManualClock
from kstore.server.remote import claiming
from kstore.server.shares.archived import epoch_end_offset
from tests.fix_tiered import value_of
from tests.server.shares.share_clients import ACCEPT, REJECT, SMALL, letters, wait


@pytest.fixture
def archived(tiered):
    tiered.overrides |= SMALL
    return tiered.create().fill(23).settle()


def take_all(member, last_offset):
    offsets = []
    while last_offset not in offsets:
        for first, last, _ in member.take():
            offsets += range(first, last + 1)
            assert set(range(first, last + 1)) <= set(member.sent_offsets)
    return offsets


def test_group_gets_the_records_of_both_tiers_and_skips_only_deleted_ones(archived, new_queue):
    member = new_queue(archived.broker.port, "t", topic_id=archived.topic_id).member()
    assert member.take(max_records=2, share_acquire_mode=1) == [(0, 1, 1)]
    assert member.acknowledge((0, 1, ACCEPT)) == "NONE"
    assert archived.delete_records(7) == (0, 7)
    assert take_all(member, 22) == list(range(7, 23))


@pytest.mark.parametrize("has_start", [True, False])
def test_group_waits_while_the_start_is_unknown(archived, new_queue, monkeypatch, has_start):
    monkeypatch.setattr(claiming, "HOLD_S", 0)
    queue = new_queue(archived.broker.port, "t", topic_id=archived.topic_id)
    if has_start:
        assert queue.reset(0) == "NONE"
    archived.store.go_down()
    archived.overrides["share.coordinator.write.timeout.ms"] = "500"
    queue.move_to(archived.start().broker.port)
    member = queue.member()
    assert member.fetch(max_wait_ms=100) == []
    archived.store.heal()
    assert take_all(member, 22) == list(range(23))


def test_group_can_start_at_a_time_in_the_archive(tiered, new_queue):
    tiered.clock, tiered.overrides = ManualClock(2007), tiered.overrides | SMALL
    tiered.create().fill(23).settle()
    queue = new_queue(tiered.broker.port, "t", topic_id=tiered.topic_id, share_auto_offset_reset="by_duration:PT1S")
    assert take_all(queue.member(), 22) == list(range(7, 23))


def test_dead_letter_has_a_copy_of_an_archived_record(archived, new_queue):
    archived.client.create_topic("dlq.t", errors_deadletterqueue_group_enable="true")
    copying = {"errors_deadletterqueue_topic_name": "dlq.t", "errors_deadletterqueue_copy_record_enable": "true"}
    member = new_queue(archived.broker.port, "t", topic_id=archived.topic_id, **copying).member()
    member.take()
    member.acknowledge((3, 3, REJECT))
    wait(lambda: letters(archived.client, "dlq.t"))
    assert [value for _, value, _ in letters(archived.client, "dlq.t")] == [value_of(3)]


def test_end_of_a_released_epoch_comes_from_the_manifest(archived):
    archived.broker.stop()
    (archived.directory / ".kafka_cleanshutdown").unlink()
    assert archived.start().settle().fill(20).settle().local_start > 23
    assert archived.look(lambda partition: epoch_end_offset(partition, 0)) == 23
