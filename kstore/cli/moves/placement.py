"""Decides which brokers get the replicas of partitions, and which of them is the preferred leader. No I/O.

The aims, in this order: the replicas of a partition are in as many racks as possible; each topic is spread evenly; all
topics together are spread evenly; few replicas move. Preferred leaders are spread last, by the order of the replicas.
"""

from collections.abc import Iterable, Mapping, Sequence

from kstore.cli.moves.balance import Balance
from kstore.cli.terminal.places import Key

type Placement = dict[Key, list[int]]
type Racks = Mapping[int, str | None]


def spread(
    current: Mapping[Key, Sequence[int]],
    brokers: Sequence[int],
    racks: Racks,
    *,
    copies: int | None = None,
    least_copies: int = 0,
) -> Placement:
    """New replicas for each partition on `brokers`: `copies`, or as many as it has, but at least `least_copies`.

    Raises ValueError if a partition needs more replicas than there are brokers.
    """
    wanted = {key: copies or max(len(replicas), least_copies) for key, replicas in sorted(current.items())}
    for (topic, number), count in wanted.items():
        if count > len(brokers):
            raise ValueError(f"{topic}-{number}: {count} replicas do not fit on {len(brokers)} brokers; see --copies")
    kept = {key: [each for each in current[key] if each in brokers][:count] for key, count in wanted.items()}
    return _complete(_Replicas(current, kept, brokers, racks, may_move_all=True), wanted)


def evacuate(
    current: Mapping[Key, Sequence[int]], brokers: Sequence[int], others: Sequence[int], racks: Racks
) -> Placement:
    """Moves the replicas of `brokers` to `others`, and no other replica. Each of them must have a place to go."""
    kept = {key: [each for each in replicas if each not in brokers] for key, replicas in sorted(current.items())}
    return _complete(_Replicas(current, kept, others, racks, may_move_all=False), {k: len(current[k]) for k in kept})


def _complete(replicas: _Replicas, wanted: Mapping[Key, int]) -> Placement:
    for key, count in wanted.items():
        replicas.fill(key, count)
    replicas.even_out()
    placement = {key: _in_old_order(replicas.original[key], found) for key, found in replicas.placement.items()}
    leaders = _Leaders(replicas, placement)
    leaders.even_out()
    for key, leader in leaders.leaders.items():
        found = placement[key]
        found[found.index(leader)], found[0] = found[0], leader
    return placement


def _in_old_order(old: Sequence[int], new: Sequence[int]) -> list[int]:
    """A new replica takes the place of one that leaves."""
    added = [each for each in reversed(new) if each not in old]
    return [each if each in new else added.pop() for each in old if each in new or added] + added[::-1]


class _Replicas(Balance):
    def __init__(
        self,
        original: Mapping[Key, Sequence[int]],
        placement: Placement,
        brokers: Sequence[int],
        racks: Racks,
        *,
        may_move_all: bool,
    ) -> None:
        self.original = original
        self.placement = placement
        self.may_move_all = may_move_all
        self._racks = racks
        self._has_racks = len({racks.get(broker) for broker in brokers}) > 1
        # A broker whose rack was forgotten would otherwise get a replica of every partition.
        self._mends_racks = may_move_all and self._has_racks and all(map(racks.get, brokers))
        super().__init__(placement, brokers)

    def holders(self, key: Key) -> Sequence[int]:
        return self.placement[key]

    def old_holders(self, key: Key) -> Sequence[int]:
        return self.original[key]

    def pass_seat(self, key: Key, source: int, target: int) -> None:
        replicas = self.placement[key]
        replicas[replicas.index(source)] = target

    def takers(self, key: Key, source: int) -> Iterable[int]:
        """Leaves out the racks that already have more of the other replicas than the rack of `source`."""
        if not self.may_move_all and source in self.old_holders(key):
            return ()
        replicas, rack_of = self.placement[key], self._racks.get
        free = [broker for broker in self.brokers if broker not in replicas]
        if not self._has_racks:
            return free
        used = [rack_of(each) for each in replicas if each != source]
        most = used.count(rack_of(source))
        return [broker for broker in free if used.count(rack_of(broker)) <= most]

    def fill(self, key: Key, count: int) -> None:
        """Adds the missing replicas, and moves replicas out of a rack that has too many."""
        replicas = self.placement[key]
        while len(replicas) < count:
            replicas.append(broker := self._best_place(key))
            self.count(key, broker, 1)
        while self._mends_racks and 0 < len(replicas) < len(self.brokers):
            source, target = max(replicas, key=lambda each: self._crowding(key, each)), self._best_place(key)
            if self._crowding(key, source)[0] - self._crowding(key, target)[0] < 2:
                return
            self.move(key, source, target)

    def _best_place(self, key: Key) -> int:
        free = (broker for broker in self.brokers if broker not in self.placement[key])
        return min(free, key=lambda broker: self._crowding(key, broker))

    def _crowding(self, key: Key, broker: int) -> tuple[int, int, int]:
        in_rack = list(map(self._racks.get, self.placement[key])).count(self._racks.get(broker))
        return in_rack if self._has_racks else 0, self.in_topic[key[0]][broker], self.total[broker]


class _Leaders(Balance):
    def __init__(self, replicas: _Replicas, placement: Placement) -> None:
        self._replicas = replicas
        self._placement = placement
        self.leaders = {key: found[0] for key, found in placement.items() if found}
        super().__init__(self.leaders, replicas.brokers)

    def holders(self, key: Key) -> Sequence[int]:
        return (self.leaders[key],)

    def old_holders(self, key: Key) -> Sequence[int]:
        return self._replicas.original[key][:1]

    def pass_seat(self, key: Key, source: int, target: int) -> None:
        self.leaders[key] = target

    def takers(self, key: Key, source: int) -> Iterable[int]:
        if not self._replicas.may_move_all and source in self.old_holders(key):
            return ()
        return [each for each in self._placement[key] if each != source and each in self.brokers]
