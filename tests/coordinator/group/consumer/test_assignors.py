"""Both assignors give each partition to one subscriber. `uniform` is balanced and sticky, and `range` is exact."""

import random

import pytest

from kstore.coordinator.group.consumer.assignors import ASSIGNORS, Candidate, assign_ranges, assign_uniformly
from kstore.coordinator.group.topics import Topic, Topics
from tests.coordinator.group.consumer.shard_members import partitions
from tests.fix_groups import topic_id


def topics_of(**counts):
    return Topics({name: Topic(topic_id(name), count) for name, count in counts.items()})


def random_group(seed):
    """Its previous targets overlap, and name partitions and topics that do not exist."""
    dice = random.Random(seed)
    topics = topics_of(**{name: dice.randint(1, 12) for name in "abcde"})
    subscriptions = [frozenset(dice.sample("abcdef", dice.randint(0, 6))) for _ in range(dice.randint(1, 5))]
    candidates = [
        Candidate(
            f"m{number}",
            None,
            dice.choice(subscriptions),
            frozenset((topic_id(dice.choice("abcdef")), dice.randrange(14)) for _ in range(dice.randrange(20))),
        )
        for number in range(dice.randint(1, 9))
    ]
    return candidates, topics


@pytest.mark.parametrize("name", ASSIGNORS)
def test_each_subscribed_partition_gets_one_subscriber(name):
    for candidates, topics in map(random_group, range(200)):
        targets = ASSIGNORS[name](candidates, topics)
        wanted = topics.existing({topic for candidate in candidates for topic in candidate.topics})
        expected = [(topic.id, index) for topic in wanted for index in range(topic.partition_count)]
        assert sorted(partition for target in targets.values() for partition in target) == sorted(expected)
        assert all(topics.names[topic] in each.topics for each in candidates for topic, _ in targets[each.member_id])


def test_uniform_is_balanced_and_does_not_change_its_own_result():
    for candidates, topics in map(random_group, range(200)):
        targets = assign_uniformly(candidates, topics)
        for target in targets.values():
            names = {topics.names[topic] for topic, _ in target}
            assert all(len(targets[each.member_id]) >= len(target) - 1 for each in candidates if names & each.topics)
        assert (
            assign_uniformly([each._replace(previous=targets[each.member_id]) for each in candidates], topics)
            == targets
        )


def test_uniform_moves_only_the_partitions_of_a_member_that_joins_or_leaves():
    topics, targets = topics_of(a=17, b=30), {}
    for count in [*range(1, 12), *range(10, 0, -1)]:
        ids = [f"m{number}" for number in range(count)]
        before = targets
        targets = assign_uniformly(
            [Candidate(each, None, frozenset("ab"), before.get(each, frozenset())) for each in ids], topics
        )
        for member_id in before.keys() & targets.keys():
            assert (
                targets[member_id] <= before[member_id]
                if count > len(before)
                else targets[member_id] >= before[member_id]
            )


def test_range_serves_static_members_first_and_gives_the_remainder_to_the_first():
    members = [("a", None), ("z", "i2"), ("y", "i3"), ("B", None)]
    candidates = [Candidate(*member, frozenset("tu"), frozenset()) for member in members]
    targets = assign_ranges(candidates, topics_of(t=6, u=6))
    expected = {"z": (0, 1), "y": (2, 3), "B": (4,), "a": (5,)}
    assert targets == {each: partitions(*share) | partitions(*share, topic="u") for each, share in expected.items()}
