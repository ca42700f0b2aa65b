"""The content of the directories of format 12, for their writer and the tests."""

# The log in GATEWAY had KEPT and REMOVED at the first point of its backup in STORE. It was then truncated, and got
# SENT before the second point. A forwarder has sent KEPT and SENT to the broker in CENTRE, but not UNSENT.
GATEWAY, STORE, CENTRE = "gateway", "store", "centre"
KEPT, REMOVED, SENT, UNSENT = [b"kept 0", b"kept 1"], [b"removed"], [b"sent"], [b"unsent"]
TOPIC = "readings"
# A restore of the second point.
RESTORED = "restored"
# The broker in CENTRE has not found the directory of this topic's partition.
LOST_TOPIC = "lost"
# The only broker of a cluster with ZooKeeper, which has KEPT in TOPIC.
MEMBER = "member-1"

SMALL = {"offsets.topic.num.partitions": "1", "transaction.state.log.num.partitions": "1"}


def member_settings(zookeeper):
    return {"broker.id": "1", "zookeeper.connect": zookeeper.connect, "default.replication.factor": "1"}
