"""Rows and encoded arrays give the same bytes as structs."""

from typing import NamedTuple

import pytest

from kstore._native.codec.wire import SharedRows
from kstore.errors import UnsupportedVersionError
from kstore.protocol.messages.fetch import FetchResponse
from kstore.protocol.messages.list_offsets import ListOffsetsResponse

Topic, Partition = ListOffsetsResponse.ListOffsetsTopicResponse, ListOffsetsResponse.ListOffsetsPartitionResponse
VERSIONS = range(4, ListOffsetsResponse.max_version + 1)


class Found(NamedTuple):
    leader_epoch: int
    offset: int
    partition_index: int


class Refused(NamedTuple):
    partition_index: int
    error_code: int


ROWS = [Found(3, 2**40, 0), Refused(1, 6), Partition(partition_index=2), Found(4, 5, 3)]
STRUCTS = [each if isinstance(each, Partition) else Partition(**each._asdict()) for each in ROWS]


def encode(partitions, version):
    return ListOffsetsResponse(topics=[Topic(name="t", partitions=partitions)]).encode(version)


@pytest.mark.parametrize("version", VERSIONS)
def test_rows_and_encoded_arrays_stand_for_structs(version):
    assert encode(ROWS, version) == encode(STRUCTS, version)
    assert encode(ListOffsetsResponse.encoded(Partition, ROWS, version), version) == encode(STRUCTS, version)


def test_row_may_have_a_tagged_field():
    class Row(NamedTuple):
        current_leader: object

    leader, topic = FetchResponse.LeaderIdAndEpoch(leader_id=2, leader_epoch=7), FetchResponse.FetchableTopicResponse
    both = (Row(leader), FetchResponse.PartitionData(current_leader=leader))
    assert len({FetchResponse(responses=[topic(partitions=[each])]).encode(13) for each in both}) == 1


def test_row_cannot_have_a_value_that_the_version_lacks():
    assert encode([Found(-1, 5, 0)], 3) == encode([Partition(offset=5)], 3)
    with pytest.raises(UnsupportedVersionError, match="leader_epoch"):
        encode([Found(3, 5, 0)], 3)


class Misspelled(NamedTuple):
    ofset: int


@pytest.mark.parametrize("row", [Misspelled(1), (1, 2), tuple.__new__(Refused, (1,)), Refused("1", 2), Topic()])
def test_other_objects_are_refused(row):
    with pytest.raises(TypeError):
        encode([row], 7)


def test_encoded_array_is_refused_in_another_version_or_place():
    partitions = ListOffsetsResponse.encoded(Partition, ROWS, 6)
    with pytest.raises(TypeError, match="does not belong here"):
        encode(partitions, 7)
    with pytest.raises(TypeError, match="does not belong here"):
        ListOffsetsResponse(topics=partitions).encode(6)


def test_shared_rows_follow_the_version():
    shared = SharedRows(ROWS)
    for version in (6, 6, 4, 6):
        assert encode(shared, version) == encode(STRUCTS, version)
