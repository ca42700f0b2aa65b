"""PartitionSet against Python's sets, and its bytes against those of the table-driven codec."""

import random
from types import SimpleNamespace
from typing import NamedTuple

import pytest

from kstore.coordinator.transaction.partition_set import PartitionSet
from kstore.model import NO_LEADER, TopicPartition
from kstore.protocol.messages.transaction_records import TransactionLogValue

TOPICS = ["orders", "Orders", "orders-2", "__consumer_offsets", "", "größe", "x" * 200]
INDEXES = [-(2**31), -1, *range(140), 255, 256, 65_536, 2**31 - 1]


class Row(NamedTuple):
    first: object
    second: object


def some_keys(dice: random.Random) -> list[TopicPartition]:
    topics = dice.sample(TOPICS, dice.randint(1, len(TOPICS)))
    return [TopicPartition(dice.choice(topics), dice.choice(INDEXES)) for _ in range(dice.choice([0, 1, 5, 50, 900]))]


@pytest.mark.parametrize("seed", range(40))
def test_it_behaves_like_a_sorted_set(seed: int) -> None:
    dice = random.Random(seed)
    first, second = some_keys(dice), some_keys(dice)
    ours, theirs = PartitionSet(first), PartitionSet(second)
    assert list(ours | theirs) == sorted({*first, *second})
    assert list(ours - theirs) == sorted(set(first) - set(second))
    assert ours - ours == PartitionSet()
    assert (ours <= theirs, ours <= ours | theirs) == (set(first) <= set(second), True)
    assert [key in ours for key in second] == [key in first for key in second]
    assert (list(ours), len(ours)) == (sorted(set(first)), len(set(first))), "the operands have not changed"

    size, keys = dice.randint(1, 60), list(ours)
    assert [list(part) for part in ours.split(size)] == [keys[at : at + size] for at in range(0, len(keys), size)]


@pytest.mark.parametrize("version", [0, 1])
@pytest.mark.parametrize("seed", range(20))
def test_its_bytes_are_those_of_the_codec(seed: int, version: int) -> None:
    dice = random.Random(seed)
    first, second = some_keys(dice), some_keys(dice)
    by_topic: dict[str, list[int]] = {}
    for topic, index in sorted({*first, *second}):
        by_topic.setdefault(topic, []).append(index)
    kind = TransactionLogValue.PartitionsSchema
    structs = [kind(topic=topic, partition_ids=indexes) for topic, indexes in by_topic.items()]
    encoded = (PartitionSet(first) | PartitionSet(second)).encoded(TransactionLogValue.program(version).part(kind))
    assert encoded.data == TransactionLogValue.encoded(kind, structs, version).data


def test_request_may_repeat_topics_and_partitions() -> None:
    named = [("b", [2, 0, 2]), ("empty", []), ("a", [1]), ("b", [1])]
    partitions = PartitionSet.of_topics([SimpleNamespace(name=name, numbers=each) for name, each in named], "numbers")
    assert partitions.by_topic() == [("a", [1]), ("b", [0, 1, 2])]
    assert partitions.results(Row, Row, 7, {("b", 1): 3}) == [("a", [(1, 7)]), ("b", [(0, 7), (1, 3), (2, 7)])]


def test_response_is_divided_into_successes_and_errors() -> None:
    results = [SimpleNamespace(partition_index=index, error_code=code) for index, code in [(2, 0), (1, 6), (0, 0)]]
    succeeded, codes = PartitionSet.of_results([SimpleNamespace(name="a", partitions=results)])
    assert (succeeded, codes) == ({("a", 0), ("a", 2)}, {("a", 1): 6})


def test_unknown_partitions_are_missing_and_have_no_leader() -> None:
    images = {"a": SimpleNamespace(partitions={0: SimpleNamespace(leader=1), 1: SimpleNamespace(leader=2)})}
    partitions, unknown = PartitionSet([("a", 0), ("a", 1), ("a", 2), ("b", 0)]), {("a", 2), ("b", 0)}
    assert partitions.missing_in(images) == unknown
    assert partitions.by_leader(images) == {1: {("a", 0)}, 2: {("a", 1)}, NO_LEADER: unknown}


def test_values_that_do_not_fit_are_refused() -> None:
    with pytest.raises(OverflowError):
        PartitionSet([("a", 2**31)])
    with pytest.raises(ValueError, match="0 partitions"):
        PartitionSet([("a", 0)]).split(0)
