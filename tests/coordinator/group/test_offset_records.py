"""Records that are copies of their neighbors equal the records that the codec makes one by one."""

from hypothesis import given
from hypothesis import strategies as st

from kstore.coordinator.group.offset_records import offset_records
from kstore.coordinator.group.offsets_core import OffsetAndMetadata
from kstore.coordinator.group.records import NO_EXPIRY, read_key, read_offset_value
from kstore.model import ZERO_UUID

OFFSETS = st.builds(
    OffsetAndMetadata,
    offset=st.integers(-(2**63), 2**63 - 1),
    leader_epoch=st.sampled_from([-1, 7]),
    metadata=st.sampled_from(["", "größe"]),
    commit_timestamp_ms=st.sampled_from([1, 2]),
    expire_timestamp_ms=st.sampled_from([NO_EXPIRY, NO_EXPIRY, 9]),
    topic_id=st.sampled_from([ZERO_UUID, b"i" * 16]),
)


@given(st.lists(st.tuples(st.sampled_from(["a", "bb"]), st.integers(-(2**31), 2**31 - 1), OFFSETS), max_size=30))
def test_records_do_not_depend_on_their_neighbors(entries):
    records = offset_records("g", entries)
    assert records == [offset_records("g", [entry])[0] for entry in entries]
    for (key, value), (topic, partition, offset) in zip(records, entries, strict=True):
        assert tuple(read_key(key)) == ("g", topic, partition)
        assert read_offset_value(value, 0).offset == offset.offset
