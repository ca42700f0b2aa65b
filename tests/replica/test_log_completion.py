"""A log grows from another replica's, and gives way only to committed records (rule compare-before-leading)."""

import pytest

from kstore.errors import DiskWaitError
from kstore.model import NO_LEADER
from kstore.protocol.messages.fetch import FetchResponse
from kstore.replica.log_completion import complete_log, lacks_committed_records
from tests.replica.pair import NOW, Broker, sync


def replica(tmp_path, number, epochs, *, high_watermark=0):
    """A replica without a leader, which has one record for each of the leader epochs."""
    broker = Broker(tmp_path, number)
    for offset, epoch in enumerate(epochs):
        if epoch != broker.partition.leader_epoch:
            broker.lead(epoch, isr=(1, 2))
        broker.append(b"%d in epoch %d" % (offset, epoch))
    broker.partition.become_follower(leader_id=NO_LEADER, epoch=9)
    broker.log.update_high_watermark(high_watermark)
    return broker


def answer(other, own):
    log, offset = other.log, own.log.log_end_offset
    result = FetchResponse.PartitionData(high_watermark=log.high_watermark, log_start_offset=log.log_start_offset)
    if offset < log.log_start_offset:
        return result
    if (diverging := other.partition.diverging_epoch(offset, own.log.latest_epoch)) is not None:
        result.diverging_epoch.epoch, result.diverging_epoch.end_offset = diverging
    elif offset < log.log_end_offset:
        result.records = log.read(offset, max_bytes=1 << 20).records.read()
    return result


def complete(own, other):
    while True:
        try:
            if not complete_log(own.partition, result := answer(other, own), NOW):
                assert not lacks_committed_records(own.partition, result)
                return
        except DiskWaitError:
            sync(own.log)


@pytest.mark.parametrize("epochs", [(), (0,), (0, 0), (0, 0, 2)])
def test_prefix_gets_even_the_records_that_are_not_known_to_be_committed(tmp_path, epochs):
    own, other = replica(tmp_path, 1, epochs), replica(tmp_path, 2, (0, 0, 2, 2))
    complete(own, other)
    assert own.content() == other.content()


@pytest.mark.parametrize("epochs", [(0,), (0, 3), (0, 3, 3, 3, 3)], ids=["shorter", "later epoch", "longer"])
def test_stale_replica_removes_nothing(tmp_path, epochs):
    own, other = replica(tmp_path, 1, (0, 0, 0)), replica(tmp_path, 2, epochs, high_watermark=1)
    content = own.content()
    complete(own, other)
    assert own.content() == content


@pytest.mark.parametrize("epochs", [(0, 0, 0), (0, 1, 1, 1, 1, 1)])
def test_records_that_contradict_committed_ones_are_replaced(tmp_path, epochs):
    own, other = replica(tmp_path, 1, epochs), replica(tmp_path, 2, (0, 3, 3, 3), high_watermark=2)
    complete(own, other)
    assert own.content() == other.content()


@pytest.mark.parametrize("epochs", [(0, 0, 0), (0, 0, 0, 0, 0)], ids=["same end", "longer"])
def test_records_that_the_other_replica_has_deleted_do_not_return(tmp_path, epochs):
    own, other = replica(tmp_path, 1, epochs), replica(tmp_path, 2, (0, 0, 0), high_watermark=3)
    other.log.maybe_increment_log_start_offset(2)
    complete(own, other)
    assert (own.log.log_start_offset, own.log.log_end_offset) == (2, len(epochs))
