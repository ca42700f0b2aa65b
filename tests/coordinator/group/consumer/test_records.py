"""The bytes of records that Kafka reads too."""

from kstore.protocol.messages.consumer_group_records import ConsumerGroupMemberMetadataValue


def test_member_of_the_consumer_protocol_has_the_tag_for_a_null():
    """Kafka takes a member without that tag for a classic one."""
    data = ConsumerGroupMemberMetadataValue(classic_member_metadata=None).encode(0)
    assert data.endswith(bytes([1, 0, 1, 0]))  # one tag: number 0, size 1, null
    assert ConsumerGroupMemberMetadataValue.decode(data, 0, len(data), 0).classic_member_metadata is None
