"""A copy behaves like a dictionary, and leaves all earlier copies unchanged."""

import random

import pytest

from kstore.cluster.layered import MIN_SHARED, Layered, copy_of


@pytest.mark.parametrize("size", [3, MIN_SHARED, 2 * MIN_SHARED])
def test_copies_equal_dictionaries_after_the_same_changes(size):
    chance = random.Random(size)
    history = [(dict.fromkeys(range(size), 0), dict.fromkeys(range(size), 0))]
    for step in range(200):
        copy, expected = copy_of(history[-1][0]), dict(history[-1][1])
        for key in chance.sample(range(size + 20), 3):
            if chance.random() < 0.4:
                assert copy.pop(key, None) == expected.pop(key, None)
            else:
                copy[key] = expected[key] = step
            assert (key in copy, copy.get(key)) == (key in expected, expected.get(key))
        history.append((copy, expected))
    for copy, expected in history:
        assert (dict(copy.items()), len(copy), set(copy)) == (expected, len(expected), set(expected))


def test_a_copy_of_a_large_mapping_shares_its_entries():
    large = dict.fromkeys(range(MIN_SHARED))
    copy = copy_of(copy_of(large))
    assert isinstance(copy, Layered)
    assert copy.base is large
