from collections import Counter
from itertools import product

from kstore.coordinator.group.consumer.assignors import Candidate
from kstore.coordinator.group.share.assignor import assign
from kstore.coordinator.group.topics import Topic, Topics

TOPICS = Topics({name: Topic(name.encode(), 99) for name in "abc"})


def targets(partitions, *subscriptions):
    members = [Candidate(str(number), None, frozenset(each), frozenset()) for number, each in enumerate(subscriptions)]
    return list(assign(partitions, members, TOPICS).values())


def test_each_partition_and_each_member_is_used_evenly():
    for members, count in product(range(1, 12), repeat=2):
        partitions = [(b"a", index) for index in range(count)]
        found = targets(partitions, *"a" * members)
        assert Counter(each for target in found for each in target) == dict.fromkeys(partitions, -(-members // count))
        assert max(1, max(map(len, found)) - 1) <= min(map(len, found))


def test_members_get_only_their_topics():
    partitions = [(topic_id, 0) for topic_id in (b"a", b"b", b"c", b"deleted")]
    assert targets(partitions, "a", "ab", "") == [{(b"a", 0)}, {(b"a", 0), (b"b", 0)}, set()]
