"""Replicas are spread evenly over brokers and racks, with as few moves as possible."""

import random
import time
from collections import Counter, defaultdict
from itertools import combinations, product

import pytest

from kstore.cli.moves.placement import Placement, evacuate, spread
from kstore.cli.terminal.places import Key

NO_RACKS: dict[int, str | None] = {}


def topic_over(brokers: list[int], partitions: int, copies: int) -> dict[Key, list[int]]:
    count = len(brokers)
    return {("t", index): [brokers[(index + place) % count] for place in range(copies)] for index in range(partitions)}


def shares(placement: Placement) -> Counter[int]:
    return Counter(replica for replicas in placement.values() for replica in replicas)


def test_balanced_placement_is_unchanged() -> None:
    current = topic_over([1, 2, 3], 12, 2)
    assert spread(current, [1, 2, 3], NO_RACKS) == current


def test_new_broker_gets_its_share() -> None:
    current = topic_over([1, 2, 3], 12, 2)
    placement = spread(current, [1, 2, 3, 4], NO_RACKS)
    assert set(shares(placement).values()) == {6}
    moved = [set(replicas) - set(current[key]) for key, replicas in placement.items()]
    assert sum(map(len, moved)) == 6
    assert set().union(*moved) == {4}


def test_excluded_broker_has_no_replicas() -> None:
    placement = spread(topic_over([1, 2, 3], 9, 2), [1, 2], NO_RACKS)
    assert shares(placement) == {1: 9, 2: 9}


def test_leaders_are_balanced_by_replica_order() -> None:
    current = {("t", index): [1, 2, 3] for index in range(9)}
    placement = spread(current, [1, 2, 3], NO_RACKS)
    assert all(set(replicas) == {1, 2, 3} for replicas in placement.values())
    assert Counter(replicas[0] for replicas in placement.values()) == {1: 3, 2: 3, 3: 3}


def test_replicas_use_as_many_racks_as_possible() -> None:
    racks: dict[int, str | None] = {1: "a", 2: "a", 3: "b", 4: "b"}
    placement = spread({("t", index): [1 + index % 2] for index in range(8)}, [1, 2, 3, 4], racks, copies=2)
    assert all({racks[replica] for replica in replicas} == {"a", "b"} for replicas in placement.values())
    assert set(shares(placement).values()) == {4}


def test_more_replicas_than_brokers_are_refused() -> None:
    with pytest.raises(ValueError, match="t-0: 3 replicas do not fit on 2 brokers"):
        spread({("t", 0): [1, 2]}, [1, 2], NO_RACKS, copies=3)


@pytest.mark.parametrize("seed", range(200))
def test_result_is_always_balanced(seed: int) -> None:
    dice = random.Random(seed)
    there = dice.sample(range(1, 12), dice.randint(1, 8))
    wanted = dice.sample(range(1, 12), dice.randint(1, 8))
    most = min(len(there), len(wanted))
    current = {("t", index): dice.sample(there, dice.randint(1, most)) for index in range(dice.randint(1, 40))}
    placement = spread(current, wanted, NO_RACKS)
    for key, replicas in placement.items():
        assert len(replicas) == len(set(replicas)) == len(current[key])
        assert set(replicas) <= set(wanted)
    counted = shares(placement)
    assert max(counted[broker] for broker in wanted) - min(counted[broker] for broker in wanted) <= 1
    assert spread(placement, wanted, NO_RACKS) == placement


def cluster_of(dice: random.Random, brokers: list[int], topics: int, partitions: int) -> Placement:
    """Topics that are each spread evenly, beginning at a random broker."""
    found = {}
    for topic in range(topics):
        shift = dice.randrange(len(brokers))
        for (_, number), replicas in topic_over(brokers[shift:] + brokers[:shift], partitions, 3).items():
            found[f"t{topic}", number] = replicas
    return found


def copies(current: Placement, placement: Placement) -> int:
    return sum(len(set(placement[key]) - set(current[key])) for key in current)


def unevenness(placement: Placement, brokers: list[int], seats: slice) -> int:
    """The largest difference between two brokers, in one topic or in total."""
    counts: defaultdict[str | None, Counter[int]] = defaultdict(Counter)
    for (topic, _), replicas in placement.items():
        counts[topic].update(replicas[seats])
        counts[None].update(replicas[seats])
    return max(max(map(each.__getitem__, brokers)) - min(map(each.__getitem__, brokers)) for each in counts.values())


@pytest.mark.parametrize(("topics", "partitions"), [(1, 50), (40, 1), (25, 2), (9, 7)])
@pytest.mark.parametrize("added", [1, 2])
def test_topics_and_totals_become_even_by_copies_to_the_new_brokers_only(topics, partitions, added) -> None:
    current, brokers = cluster_of(random.Random(1), [1, 2, 3], topics, partitions), list(range(1, 4 + added))
    placement = spread(current, brokers, NO_RACKS)
    assert unevenness(placement, brokers, slice(None)) <= 1
    assert unevenness(placement, brokers, slice(1)) <= 1
    share, rest = divmod(3 * len(current), len(brokers))
    assert copies(current, placement) == added * share + max(0, rest - 3)
    assert spread(placement, brokers, NO_RACKS) == placement


def judge(current: Placement, placement: Placement, racks: dict[int, str | None]) -> tuple[int, ...]:
    """The aims of the planner in their order. Lower is better."""
    seats = [(key, broker) for key, replicas in placement.items() for broker in replicas]
    groups = (
        Counter((key, racks.get(broker)) for key, broker in seats),
        Counter((key[0], broker) for key, broker in seats),
        Counter(broker for _, broker in seats),
    )
    return (*(sum(count**2 for count in each.values()) for each in groups), copies(current, placement))


@pytest.mark.parametrize("seed", range(30))
def test_plan_of_a_small_cluster_is_the_best_of_all_placements(seed: int) -> None:
    dice, brokers = random.Random(seed), [1, 2, 3, 4]
    racks: dict[int, str | None] = {broker: dice.choice("ab") for broker in brokers} if seed % 2 else {}
    current = {(dice.choice("st"), number): dice.sample([1, 2, 3, 5], dice.randint(1, 3)) for number in range(4)}
    everything = product(*(map(list, combinations(brokers, len(each))) for each in current.values()))
    best = min(judge(current, dict(zip(current, each, strict=True)), racks) for each in everything)
    assert judge(current, spread(current, brokers, racks), racks) == best


def test_evacuation_moves_only_the_replicas_of_its_broker() -> None:
    """Broker 5 is down too, and keeps its replicas."""
    current = cluster_of(random.Random(1), [1, 2, 3, 4], topics=10, partitions=4) | {("down", 0): [5, 2]}
    placement = evacuate(current, [2], [1, 3, 4, 6], NO_RACKS)
    for key, replicas in placement.items():
        assert (len(set(replicas)), set(current[key]) - set(replicas)) == (len(current[key]), {2} & set(current[key]))
        assert replicas[0] == current[key][0] or current[key][0] == 2
    assert sorted(shares(placement)[broker] for broker in (1, 3, 4, 6)) == [30, 30, 30, 31]


@pytest.mark.slow
@pytest.mark.parametrize("partitions", [1, 10, 10_000])
@pytest.mark.parametrize(("before", "after", "racks"), [(3, 4, 1), (6, 9, 3)])
def test_plan_for_ten_thousand_partitions_takes_under_five_seconds(partitions, before, after, racks) -> None:
    current = cluster_of(random.Random(1), list(range(before)), 10_000 // partitions, partitions)
    began_s = time.process_time()
    spread(current, list(range(after)), {broker: str(broker % racks) for broker in range(after)})
    assert time.process_time() - began_s < 5
