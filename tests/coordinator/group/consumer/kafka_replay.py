"""The conditions under which Kafka 4.3 refuses to load a partition, for one group (GroupMetadataManager.replay).

tests/interop/test_consumer_groups_round_trip.py gives kstore's logs to the real one.
"""

from kstore.coordinator.group.consumer.records import ASSIGNMENT
from kstore.coordinator.group.records import GroupKey, NewerKey, read_key


def compacted(log, end):
    """The log after a compaction of its first `end` entries that keeps tombstones."""
    last = {key: index for index, (_, (key, _)) in enumerate(log[:end])}
    return [entry for index, entry in enumerate(log) if index >= end or last[entry[1][0]] == index]


def assert_kafka_loads(log):
    kind, live, owned = None, set(), {}
    for _, (key, value) in log:
        read = read_key(key)
        if isinstance(read, GroupKey):
            assert not live, "a classic record hides live keys, which return after a compaction"
            kind = value and "classic"
        elif isinstance(read, NewerKey):
            assert value is None or kind != "classic", "a consumer record follows a classic record"
            name = (read.record_type, read.rest)
            if value is None:
                live.discard(name)
                assert_nothing_depends_on(name, live)
            else:
                live.add(name)
            if read.record_type == ASSIGNMENT.type:
                take_partitions(owned, read.rest, value)


def assert_nothing_depends_on(name, live):
    record_type, rest = name
    if record_type == 5:
        assert not {(7, rest), (8, rest)} & live, "a member ends before its assignments"
    elif record_type == 6:
        assert all(each != 7 for each, _ in live), "the target assignment ends before its members"
    elif record_type == 3:
        assert not live, "the group ends before its other records"


def take_partitions(owned, member, value):
    """Kafka accepts a second owner only with a higher epoch, which compaction can leave."""
    for partition in [each for each, (owner, _) in owned.items() if owner == member]:
        del owned[partition]
    if value is not None:
        assignment = ASSIGNMENT.read_value(value)
        for partition in assignment.held:
            assert partition not in owned or owned[partition][1] < assignment.epoch, "a partition has two owners"
            owned[partition] = member, assignment.epoch
