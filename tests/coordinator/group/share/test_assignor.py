from collections import Counter
from itertools import product
from random import Random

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


def reassigned(count, before):
    members = [Candidate(name, None, frozenset("a"), frozenset(old)) for name, old in before.items()]
    return assign([(b"a", index) for index in range(count)], members, TOPICS)


def test_sixth_member_moves_a_sixth_of_the_partitions():
    before = reassigned(30, dict.fromkeys("12345", ()))
    after = reassigned(30, {"0": ()} | before)
    assert [len(old - after[name]) for name, old in before.items()] == [1] * 5


def test_assignment_stays_even_and_sticky_while_members_and_partitions_come():
    for random in map(Random, range(100)):
        count, after = random.randint(1, 12), {}
        for step in range(30):
            count += random.random() < 0.1
            before = {name: old for name, old in after.items() if random.random() < 0.93} | {str(step): frozenset()}
            after = reassigned(count, before)
            sizes, sharers = sorted(map(len, after.values())), -(-len(after) // count)
            assert list(Counter(each for target in after.values() for each in target).values()) == [sharers] * count
            assert max(1, sizes[-1] - 1) <= sizes[0]
            assert reassigned(count, after) == after
            if sum(map(len, before.values())) == len(frozenset().union(*before.values())):
                assert all(old <= after[name] or after[name] <= old for name, old in before.items())
