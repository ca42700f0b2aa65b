"""Records of `__share_group_state` (KIP-932).

key:   | record type int16: 0 snapshot, 1 update | ShareStateKey |
value: | version int16 | ShareSnapshotValue or ShareUpdateValue |
"""

from kstore.protocol.schema import Message


class ShareStateKey(Message, versions="0-1", flexible="none"):
    TABLE = """
        group_id   string  0+
        topic_id   uuid    0+
        partition  int32   0+
    """


class ShareSnapshotValue(Message, versions="0", flexible="0+"):
    TABLE = """
        snapshot_epoch           int32         0+
        state_epoch              int32         0+
        leader_epoch             int32         0+
        start_offset             int64         0+
        delivery_complete_count  int32         0+  = -1 tag 0 0+
        create_timestamp         int64         0+
        write_timestamp          int64         0+
        state_batches            []StateBatch  0+
            first_offset         int64         0+
            last_offset          int64         0+
            delivery_state       int8          0+
            delivery_count       int16         0+
    """


class ShareUpdateValue(Message, versions="0", flexible="0+"):
    TABLE = """
        snapshot_epoch           int32         0+
        leader_epoch             int32         0+
        start_offset             int64         0+
        delivery_complete_count  int32         0+  = -1 tag 0 0+
        state_batches            []StateBatch  0+
            first_offset         int64         0+
            last_offset          int64         0+
            delivery_state       int8          0+
            delivery_count       int16         0+
    """
