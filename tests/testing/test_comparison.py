"""Unordered comparisons with matchers find a pairing whenever there is one, and in linear time."""

import random
from itertools import permutations
from unittest.mock import ANY

import pytest

from kstore.testing import TopicRecord
from kstore.testing.comparison.difference import difference
from kstore.testing.records import to_bytes


class Counted:
    """Equals everything, and counts how often it is asked."""

    calls = 0
    __hash__ = object.__hash__

    def __eq__(self, other: object) -> bool:
        self.calls += 1
        return True


def stored(value: object, key: object = None, header: object = None) -> TopicRecord:
    return TopicRecord(to_bytes(value), to_bytes(key), [("h", to_bytes(header))], 0, 0, 0)


@pytest.mark.parametrize(
    "expect",
    [
        lambda n, matcher: TopicRecord({"at": matcher, "id": n, "parts": [n // 15, n % 15]}),
        lambda n, matcher: TopicRecord({"at": matcher, "id": ANY, "parts": [n // 15, n % 15]}),
        lambda n, matcher: TopicRecord(matcher, key=f"k{n}"),
        lambda n, matcher: TopicRecord(matcher, headers={"h": n}),
        lambda n, matcher: TopicRecord({"at": matcher, "id": ANY, "parts": ANY}),
    ],
    ids=["field", "two fields", "key", "header", "nothing exact"],
)
@pytest.mark.parametrize("wrong", [0, 100])
def test_matchers_are_asked_a_few_times_for_each_record(expect, wrong):
    count, matcher = 200, Counted()
    found = [stored({"at": 7, "id": n, "parts": [n // 15, n % 15]}, f"k{n}", n) for n in range(wrong, count)]
    found += [stored("other")] * wrong
    random.Random(1).shuffle(found)
    assert bool(difference([expect(n, matcher) for n in range(count)], found, ordered=False)) == bool(wrong)
    assert matcher.calls <= 10 * count


def test_pairing_is_found_whenever_one_exists():
    chance = random.Random(1)
    for _ in range(150):
        found = [[chance.randrange(2) for _ in range(3)] for _ in range(5)]
        expected = [[chance.choice([0, 1, ANY, ANY]) for _ in range(3)] for _ in range(5)]
        exists = any(expected == list(order) for order in permutations(found))
        text = difference(list(map(TopicRecord, expected)), list(map(stored, found)), ordered=False)
        assert (text == "") == exists, (expected, found)
