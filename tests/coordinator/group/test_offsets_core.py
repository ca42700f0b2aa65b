"""The loops over the partitions of a commit request, which read its fields directly and share their results."""

import pytest

from kstore.coordinator.group.offsets_core import commit_results, offsets_to_commit
from kstore.protocol.messages.offset_commit import OffsetCommitRequest
from kstore.protocol.messages.txn_offset_commit import TxnOffsetCommitRequest

Partition = OffsetCommitRequest.OffsetCommitRequestPartition
TxnPartition = TxnOffsetCommitRequest.TxnOffsetCommitRequestPartition


@pytest.mark.parametrize("kind", [Partition, TxnPartition])
def test_offset_has_the_fields_of_the_request(kind):
    asked = [kind(partition_index=1, committed_offset=2, committed_leader_epoch=3, committed_metadata="4"), kind()]
    (offset,) = offsets_to_commit("orders", bytes(16), asked, {1})
    assert (offset.partition, offset.offset, offset.leader_epoch, offset.metadata) == (1, 2, 3, "4")


@pytest.mark.parametrize("other", [None, TxnPartition(), Partition.__new__(Partition)], ids=["none", "mixed", "empty"])
def test_other_object_is_refused(other):
    with pytest.raises(TypeError):
        offsets_to_commit("orders", bytes(16), [Partition(), other], {0})


@pytest.mark.parametrize("index", [-1, 0, 1023, 1024, 2**31 - 1])
def test_earlier_success_does_not_hide_an_error(index):
    asked = 3 * [Partition(partition_index=index)]
    assert commit_results(asked, {index}, iter([0, 12, 0]), 3) == [(index, 0), (index, 12), (index, 0)]
    assert commit_results(asked, (), iter([]), 3) == 3 * [(index, 3)]
