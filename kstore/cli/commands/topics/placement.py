"""Spreads replicas evenly over brokers and moves as few as possible. No I/O."""

from collections import Counter
from collections.abc import Mapping, Sequence

Key = tuple[str, int]
Placement = dict[Key, list[int]]


def spread(
    current: Mapping[Key, Sequence[int]],
    brokers: Sequence[int],
    racks: Mapping[int, str | None],
    *,
    copies: int | None = None,
) -> Placement:
    """New replicas for each partition on `brokers`, as many as now, or `copies`.

    A replica stays on its broker, unless another broker has at least two replicas less. The replicas of a partition are
    spread over as many racks as possible. The first replica is the preferred leader. Leaders are balanced last, only by
    changing the order. Raises ValueError if a partition needs more replicas than there are brokers.
    """
    placement: Placement = {}
    load: Counter[int] = Counter(dict.fromkeys(brokers, 0))
    for (topic, number), replicas in sorted(current.items()):
        wanted = len(replicas) if copies is None else copies
        if wanted > len(brokers):
            raise ValueError(f"{topic}-{number}: {wanted} replicas do not fit on {len(brokers)} brokers; see --copies")
        placement[topic, number] = [replica for replica in replicas if replica in load][:wanted]
        load.update(placement[topic, number])
    for key, replicas in placement.items():
        wanted = len(current[key]) if copies is None else copies
        while len(replicas) < wanted:
            used = Counter(racks.get(replica) for replica in replicas)
            free = [broker for broker in brokers if broker not in replicas]
            chosen = min(free, key=lambda broker: (used[racks.get(broker)], load[broker]))
            replicas.append(chosen)
            load[chosen] += 1
    _even_out(placement, load, racks)
    _even_out_leaders(placement)
    return placement


def _even_out(placement: Placement, load: Counter[int], racks: Mapping[int, str | None]) -> None:
    while True:
        move = _next_move(placement, load, racks)
        if move is None:
            return
        key, source, target = move
        replicas = placement[key]
        replicas[replicas.index(source)] = target
        load[source] -= 1
        load[target] += 1


def _next_move(
    placement: Placement, load: Counter[int], racks: Mapping[int, str | None]
) -> tuple[Key, int, int] | None:
    """The next move from the broker with the most replicas to the one with the fewest, without reducing the number of
    racks of a partition."""
    by_load = sorted(load, key=lambda broker: (load[broker], broker))
    for source in reversed(by_load):
        for target in by_load:
            if load[source] - load[target] < 2:
                break
            for key, replicas in placement.items():
                if source not in replicas or target in replicas:
                    continue
                after = [target if replica == source else replica for replica in replicas]
                if len({racks.get(one) for one in after}) >= len({racks.get(one) for one in replicas}):
                    return key, source, target
    return None


def _even_out_leaders(placement: Placement) -> None:
    """Swaps the first replica of a partition with another one while that balances the preferred leaders."""
    firsts: Counter[int] = Counter(replicas[0] for replicas in placement.values() if replicas)
    changed = True
    while changed:
        changed = False
        for replicas in placement.values():
            if not replicas:
                continue
            least = min(replicas, key=lambda replica: firsts[replica])
            if firsts[replicas[0]] - firsts[least] >= 2:
                firsts[replicas[0]] -= 1
                firsts[least] += 1
                place = replicas.index(least)
                replicas[0], replicas[place] = replicas[place], replicas[0]
                changed = True
