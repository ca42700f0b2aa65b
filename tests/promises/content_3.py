"""The group, quota, cursor and cluster of the directories of format 3, for their writer and the tests."""

from pathlib import Path

from tests.judge.kraft import Quorum

TOPIC = "orders"
VALUES = [f"order {number}".encode() for number in range(20)]
# A group of the consumer protocol. It had a member when the broker ended.
GROUP, GROUP_OFFSET = "shipping", 7
CURSOR, CURSOR_OFFSET = "mailer", 5
CLIENT_ID, PRODUCER_BYTE_RATE = "backfill", 123456

CLUSTER_ID = "Zm9ybWF0LTMta3N0b3JlMA"
SETTINGS = {
    "offsets.topic.num.partitions": "1",
    # The data gets older with every run of the tests.
    "offsets.retention.minutes": str(2**31 - 1),
}
IN_CLUSTER = SETTINGS | {"offsets.topic.replication.factor": "2"}


def quorum_in(directory: Path) -> Quorum:
    """One controller, whose log directory is `directory / "101"`."""
    quorum = Quorum("4.3.0", directory)
    quorum.cluster_id = quorum.controllers[0].cluster_id = CLUSTER_ID
    return quorum
