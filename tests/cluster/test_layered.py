"""A copy behaves like a dictionary, and leaves all earlier copies unchanged."""

import random
from collections.abc import Mapping

import pytest

from kstore.cluster.layered import MAX_LAYER, MIN_SHARED, Layered, changed_keys, copy_of
from tests.executed_lines import executed_lines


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


@pytest.mark.parametrize("size", [3, MIN_SHARED])
def test_changed_keys_are_found_in_all_forms_of_copies(size: int) -> None:
    before: Mapping[int, object] = {key: object() for key in range(size)}
    for step in range(2 * MAX_LAYER):
        after = copy_of(before)
        del after[step]
        after[step + 1], after[size + step] = object(), object()
        assert sorted(changed_keys(before, after)) == [step, step + 1, size + step]
        assert changed_keys(after, after) == []
        before = after


def test_changed_keys_does_not_visit_shared_entries() -> None:
    before = {key: object() for key in range(MIN_SHARED)}
    after = copy_of(before)
    after[0] = object()
    with executed_lines() as lines:
        assert changed_keys(before, after) == [0]
    assert lines.count < 30


def test_changed_keys_does_not_visit_entries_that_a_copy_has_merged() -> None:
    before = copy_of({key: object() for key in range(MIN_SHARED)})
    before.update({key: object() for key in range(MAX_LAYER)})
    after = copy_of(before)
    after[0] = object()
    with executed_lines() as lines:
        assert changed_keys(before, after) == [0]
    assert lines.count < 30
