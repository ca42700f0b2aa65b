"""The share group and the queue in the directories of format 4, for their writer and the tests."""

# The topic, its share group and its queue. Both have accepted the offsets 0 and 3, released 1 and rejected 2.
NAME = "jobs"
RECORDS = 4
DEAD_LETTERS = "dlq.jobs"

SETTINGS = {
    "offsets.topic.num.partitions": "1",
    "share.coordinator.state.topic.num.partitions": "1",
    # The data gets older with every run of the tests.
    "log.retention.ms": "-1",
}
WITH_ZOOKEEPER = SETTINGS | {
    "group.coordinator.rebalance.protocols": "classic,share",
    "offsets.topic.replication.factor": "1",
    "share.coordinator.state.topic.replication.factor": "1",
    "share.coordinator.state.topic.min.isr": "1",
}
