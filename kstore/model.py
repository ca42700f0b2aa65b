"""Types and constants that all layers use: topic partitions, topic ids, and the protocol's special values.

Topic ids and directory ids are 16 raw bytes. Files and messages show them like Kafka's Uuid: 22 characters of unpadded
URL-safe base64 (Uuid.java).
"""

import os
from binascii import a2b_base64, b2a_base64
from typing import Any, NamedTuple

# A JSON object: written by kstore, or read and then checked field by field.
type JsonObject = dict[str, Any]

ZERO_UUID = bytes(16)
LONG_MAX = 2**63 - 1
# A producer's sequence numbers continue at 0 after this one.
MAX_SEQUENCE = 2**31 - 1
METADATA_TOPIC = "__cluster_metadata"
GROUPS_TOPIC = "__consumer_offsets"
TRANSACTIONS_TOPIC = "__transaction_state"
SHARE_GROUPS_TOPIC = "__share_group_state"
INTERNAL_TOPICS = frozenset({GROUPS_TOPIC, TRANSACTIONS_TOPIC, SHARE_GROUPS_TOPIC})

NO_PRODUCER_ID = -1
NO_PRODUCER_EPOCH = -1
NO_SEQUENCE = -1
NO_PARTITION_LEADER_EPOCH = -1
NO_TIMESTAMP = -1
# The leader of a partition that has none (LeaderConstants.java).
NO_LEADER = -1

# Isolation levels of Fetch and ListOffsets (IsolationLevel.java).
READ_UNCOMMITTED = 0
READ_COMMITTED = 1

# Special timestamps of ListOffsets (ListOffsetsRequest.java; KIP-734, KIP-1005).
LATEST_TIMESTAMP = -1
EARLIEST_TIMESTAMP = -2
MAX_TIMESTAMP = -3
EARLIEST_LOCAL_TIMESTAMP = -4
LATEST_TIERED_TIMESTAMP = -5
EARLIEST_PENDING_UPLOAD_TIMESTAMP = -6

# A fetch at this offset is a question of another broker (`replica/peer_questions.py`).
BEYOND_LOG_END = 2**62


class TopicPartition(NamedTuple):
    topic: str
    partition: int

    def __str__(self) -> str:
        return f"{self.topic}-{self.partition}"


def random_uuid() -> bytes:
    """A new id. Its text does not begin with a dash, so that it is safe on a command line (Uuid.randomUuid)."""
    while True:
        uuid = bytearray(os.urandom(16))
        uuid[6] = uuid[6] & 0x0F | 0x40  # version 4
        uuid[8] = uuid[8] & 0x3F | 0x80  # variant 2
        if not uuid_to_text(bytes(uuid)).startswith("-"):
            return bytes(uuid)


def uuid_to_text(uuid: bytes) -> str:
    return b2a_base64(uuid).decode("ascii").rstrip("=\n").replace("+", "-").replace("/", "_")


def uuid_from_text(text: str) -> bytes:
    """The 16 bytes of an id in URL-safe base64. Raises ValueError."""
    uuid = a2b_base64(text.replace("-", "+").replace("_", "/") + "=" * (-len(text) % 4))
    if len(uuid) != 16:
        raise ValueError(f"id {text!r} has {len(uuid)} bytes, not 16")
    return uuid
