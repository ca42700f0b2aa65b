"""Evens out how many seats each broker has: first within each topic, then in total, with few changes. No I/O.

A seat is a replica, or the preferred leadership of a partition. This is a minimum-cost flow problem, whose costs are
the squares of the counts and the number of changed seats. Most seats move directly from the fullest broker to the
emptiest. The rest is solved by cancelling negative cycles: chains in which each broker passes one seat to the next.
"""

from abc import ABC, abstractmethod
from collections import Counter, defaultdict
from collections.abc import Callable, Collection, Iterable, Sequence
from itertools import pairwise

from kstore.cli.terminal.places import Key

# The broker that gives a seat, and the one that takes it.
type Pair = tuple[int, int]
# The node of the graph through which a chain that has two ends becomes a cycle.
OUTSIDE = -1
# An even topic outweighs any difference in the totals, and even totals outweigh the changes of any chain.
TOTAL_WEIGHT = 2**20
TOPIC_WEIGHT = 2**60


class Balance(ABC):
    def __init__(self, keys: Collection[Key], brokers: Sequence[int]) -> None:
        self.brokers = brokers
        self.total: Counter[int] = Counter()
        self.in_topic: defaultdict[str, Counter[int]] = defaultdict(Counter)
        self._keys: defaultdict[str, list[Key]] = defaultdict(list)
        for key in keys:
            self._keys[key[0]].append(key)
            for broker in self.holders(key):
                self.count(key, broker, 1)

    @abstractmethod
    def holders(self, key: Key) -> Sequence[int]:
        """The brokers that have a seat of this partition."""

    @abstractmethod
    def takers(self, key: Key, source: int) -> Iterable[int]:
        """The brokers that may take the seat of `source`."""

    @abstractmethod
    def old_holders(self, key: Key) -> Sequence[int]:
        """The brokers that had a seat before the plan."""

    @abstractmethod
    def pass_seat(self, key: Key, source: int, target: int) -> None: ...

    def count(self, key: Key, broker: int, change: int) -> None:
        self.total[broker] += change
        self.in_topic[key[0]][broker] += change

    def move(self, key: Key, source: int, target: int) -> None:
        self.pass_seat(key, source, target)
        self.count(key, source, -1)
        self.count(key, target, 1)

    def cost(self, key: Key, source: int, target: int) -> int:
        """1 for another changed seat, -1 for a seat that returns, and 0 for a changed seat that moves on."""
        old = self.old_holders(key)
        return (source in old) - (target in old)

    def even_out(self) -> None:
        # A topic with one partition is always even.
        topics = [topic for topic, keys in self._keys.items() if len(keys) > 1]
        for topic in topics:
            _Search(self, self._keys[topic], self.in_topic[topic], counts_totals=False).run()
        keys = [key for each in self._keys.values() for key in each]
        while True:
            _Search(self, keys, None, counts_totals=True).run()
            # A chain within one topic can do what no chain of moves that each keep their topic even can.
            wanted = filter(self._has_detour, topics) if self.is_even(self.total) else topics
            searches = (_Search(self, self._keys[topic], self.in_topic[topic], counts_totals=True) for topic in wanted)
            if not sum(search.run() for search in searches):
                return

    def is_even(self, counts: Counter[int]) -> bool:
        found = [counts[broker] for broker in self.brokers]
        return max(found) - min(found) <= 1

    def _has_detour(self, topic: str) -> bool:
        """True if a broker both gains and loses a seat of this topic, so that fewer changes may be enough."""
        gaining, losing = set[int](), set[int]()
        for key in self._keys[topic]:
            old, new = set(self.old_holders(key)), set(self.holders(key))
            gaining |= new - old
            losing |= old - new
        return not gaining.isdisjoint(losing)


class _Search:
    """Improves the counts of one `topic`. Without one it improves the totals, and keeps each topic as even as it is."""

    def __init__(self, seats: Balance, keys: list[Key], topic: Counter[int] | None, *, counts_totals: bool) -> None:
        self._seats = seats
        self._keys = keys
        self._topic = topic
        self._topic_weight = 0 if topic is None else TOPIC_WEIGHT
        self._total_weight = TOTAL_WEIGHT if counts_totals else 0
        # The moves that were possible when they were collected, each with its cost. The cheapest is last.
        self._offers: dict[Pair, list[tuple[int, Key]]] = {}

    def run(self) -> bool:
        """True if it has moved a seat."""
        has_moved = False
        while not self._is_finished():
            self._collect_offers()
            if not self._move_directly() + (0 if self._is_finished() else self._move_in_chains()):
                break
            has_moved = True
        return has_moved

    def _is_finished(self) -> bool:
        """A search that ignores the totals ends as soon as its topic is even."""
        return self._topic is not None and not self._total_weight and self._seats.is_even(self._topic)

    def _level(self, broker: int) -> int:
        in_topic = 0 if self._topic is None else self._topic[broker]
        return self._topic_weight * in_topic + self._total_weight * self._seats.total[broker]

    def _takers(self, key: Key, source: int) -> Iterable[int]:
        takers = self._seats.takers(key, source)
        if self._topic is not None:
            return takers
        counts = self._seats.in_topic[key[0]]
        return [target for target in takers if counts.get(target, 0) < counts[source]]

    def _collect_offers(self) -> None:
        seats, offers, brokers = self._seats, defaultdict(list), set(self._seats.brokers)
        for key in self._keys:
            for source in brokers.intersection(seats.holders(key)):
                for target in self._takers(key, source):
                    offers[source, target].append((seats.cost(key, source, target), key))
        self._offers = {pair: sorted(found, reverse=True) for pair, found in offers.items()}

    def _best_offer(self, pair: Pair) -> tuple[int, Key] | None:
        """Drops the offers that earlier moves have made impossible."""
        source, target = pair
        offers = self._offers.get(pair)
        while offers:
            key = offers[-1][1]
            if source in self._seats.holders(key) and target in self._takers(key, source):
                return offers[-1]
            offers.pop()
        self._offers.pop(pair, None)
        return None

    def _move_directly(self) -> int:
        counts, total = self._seats.total if self._topic is None else self._topic, self._seats.total
        moves = 0
        while True:
            brokers = sorted(self._seats.brokers, key=lambda broker: (counts[broker], total[broker]))
            pairs = ((source, target) for source in reversed(brokers) for target in brokers)
            for pair in pairs:
                if pair in self._offers and counts[pair[0]] - counts[pair[1]] > 1 and (offer := self._best_offer(pair)):
                    self._seats.move(offer[1], *pair)
                    moves += 1
                    break
            else:
                return moves

    def _move_in_chains(self) -> int:
        moves = 0
        while cycle := negative_cycle({pair: cost for pair in self._pairs() if (cost := self._cost(pair)) is not None}):
            while is_gain(cycle, self._cost) and self._move_along(cycle):
                moves += 1
        return moves

    def _pairs(self) -> list[Pair]:
        ends = [pair for broker in self._seats.brokers for pair in ((OUTSIDE, broker), (broker, OUTSIDE))]
        return [*ends, *self._offers]

    def _cost(self, pair: Pair) -> int | None:
        """For the ends of a chain it is the change of the squares of that broker's counts."""
        source, target = pair
        step = self._topic_weight + self._total_weight
        if source == OUTSIDE:
            return step - 2 * self._level(target)
        if target == OUTSIDE:
            return step + 2 * self._level(source)
        offer = self._best_offer(pair)
        return None if offer is None else offer[0]

    def _move_along(self, cycle: list[Pair]) -> bool:
        """Changes nothing if two moves of the same partition exclude each other because of its racks."""
        offers = [(pair, self._offers[pair][-1]) for pair in cycle if OUTSIDE not in pair]
        for number, (pair, offer) in enumerate(offers):
            if self._best_offer(pair) != offer:
                for (source, target), (_, key) in reversed(offers[:number]):
                    self._seats.move(key, target, source)
                return False
            self._seats.move(offer[1], *pair)
        return True


def is_gain(cycle: list[Pair], cost_of: Callable[[Pair], int | None]) -> bool:
    costs = [cost for pair in cycle if (cost := cost_of(pair)) is not None]
    return len(costs) == len(cycle) and sum(costs) < 0


def negative_cycle(costs: dict[Pair, int]) -> list[Pair]:
    """The edges of a cycle whose costs are negative in sum, or none (Bellman-Ford)."""
    distances: defaultdict[int, int] = defaultdict(int)
    previous: dict[int, int] = {}
    while True:
        node = None
        for (source, target), cost in costs.items():
            if distances[source] + cost < distances[target]:
                distances[target], previous[target], node = distances[source] + cost, source, target
        if node is None:
            return []
        path = []
        while node is not None and node not in path:
            path.append(node)
            node = previous.get(node)
        if node is not None:
            return list(pairwise(reversed([*path[path.index(node) :], node])))
