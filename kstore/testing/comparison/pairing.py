"""Pairs expected records that have matchers with found ones.

A matcher can only be asked about one value at a time. So the exact parts of an expected record first narrow its
candidates down, through an index of the found records. The time grows linearly, unless only matchers tell them apart.
"""

from collections import defaultdict
from collections.abc import Callable, Hashable, Iterable, Iterator
from dataclasses import dataclass

# A place in a record, with what is there.
Fact = tuple[Hashable, Hashable]


@dataclass
class Candidates:
    """The found records with the same facts. `unused` may still list some that others have taken meanwhile."""

    unused: list[int]
    taken: list[int]


def facts_of_json(place: Hashable, value: object) -> Iterator[Fact]:
    """For a result of `plain`. A matcher has no facts."""
    if isinstance(value, dict | list):
        parts = value if isinstance(value, dict) else dict(enumerate(value))
        yield place, frozenset(parts)
        for name, each in parts.items():
            yield from facts_of_json((place, name), each)
    elif isinstance(value, str | int | float | None):
        yield place, value


def find_candidates(expected: Iterable[Iterable[Fact]], found: Iterable[Iterable[Fact]]) -> list[Candidates]:
    """For each expected record, the found ones with all its facts. Equal facts share one result."""
    wanted = list(map(frozenset, expected))
    needed, index, places = frozenset[Fact]().union(*wanted), defaultdict[Fact, set[int]](set), set[int]()
    for place, facts in enumerate(found):
        places.add(place)
        for fact in needed.intersection(facts):
            index[fact].add(place)
    shared = {}
    for facts in set(wanted):
        rarest, *others = sorted((index[each] for each in facts), key=len) or [places]
        shared[facts] = Candidates(sorted(rarest.intersection(*others), reverse=True), [])
    return [shared[each] for each in wanted]


class Pairing:
    """`partner` maps expected indexes to found ones, for as many records as possible.

    A greedy choice is not enough, because ANY could take the only record that fits a later one. Then the search
    continues from the owners of the fitting records, and all on its way take another one.
    """

    def __init__(self, candidates: list[Candidates], is_pair: Callable[[int, int], bool]) -> None:
        self._candidates = candidates
        self._is_pair = is_pair
        self._owner: dict[int, int] = {}
        self.partner: dict[int, int] = {}
        for start in range(len(candidates)):
            self._add(start)

    def _add(self, start: int) -> None:
        reached_from, queue, passed = dict[int, int](), [start], list[tuple[Candidates, list[int]]]()
        for expected in queue:
            own = self._candidates[expected]
            if (free := self._take_unused(own, expected)) is not None:
                self._hand_over(free, reached_from | {free: expected})
                # After a failed search they stay out, because no later one can get through them either.
                for candidates, places in passed:
                    candidates.taken += places
                return
            fitting = {each for each in own.taken if each in reached_from or self._is_pair(expected, each)}
            own.taken = [each for each in own.taken if each not in fitting]
            passed.append((own, sorted(fitting)))
            for each in sorted(each for each in fitting if each not in reached_from):
                reached_from[each] = expected
                queue.append(self._owner[each])

    def _take_unused(self, own: Candidates, expected: int) -> int | None:
        for position in reversed(range(len(own.unused))):
            is_free = (place := own.unused[position]) not in self._owner
            if not is_free or self._is_pair(expected, place):
                own.taken.append(own.unused.pop(position))
                if is_free:
                    return place
        return None

    def _hand_over(self, place: int | None, reached_from: dict[int, int]) -> None:
        while place is not None:
            expected = reached_from[place]
            previous = self.partner.get(expected)
            self._owner[place], self.partner[expected] = expected, place
            place = previous
