"""Every point of a busy cluster is consistent (rule consistent-cut), and the checks notice if a step is left out."""

import random
from collections import Counter
from types import SimpleNamespace

import pytest

from kstore._native.batches.batch import iter_batches
from kstore.cli.backups import cut, source
from kstore.cli.backups.numbering import Marker, Probe, number_markers
from kstore.coordinator.group.records import OffsetKey
from kstore.operations.backups.points.layout import DATA, State
from kstore.operations.backups.points.packer import Packer
from kstore.operations.backups.points.running import Order
from tests.cli.backups.world import KEYS, PARTITIONS, STAGES, Log, SimulatedLeaders, World, committed_offsets
from tests.marks import amount

POINTS = 4


class Packs(dict):
    write = dict.__setitem__

    def read_range(self, key, position, size):
        return self[key][position : position + size]


@pytest.fixture(autouse=True)
def without_clocks(monkeypatch):
    """Each look at the clock takes a quarter of a second, so that a run depends only on its seed."""
    now_s = iter(range(10**9))
    monkeypatch.setattr(cut, "monotonic", lambda: next(now_s) / 4)
    monkeypatch.setattr(source, "monotonic", lambda: 1)
    monkeypatch.setattr(source, "MAX_MISSES", 1000)
    for module in (cut, source):
        monkeypatch.setattr(module, "sleep", lambda _: None)


def new_cluster(world, packs):
    definitions = SimpleNamespace(
        refresh=lambda *_, **__: None,
        is_tiered=lambda _: False,
        is_compacted=lambda _: False,
        metadata_log=lambda _: b"",
        omissions=(),
        expire=lambda: None,
    )
    return source.Cluster(SimulatedLeaders(world), definitions, packs, accepts_losses=False)


def restored(state, packs):
    logs = {key: Log() for key in KEYS}
    for (topic, number), log in logs.items():
        log.start = log.end = state.logs[name := f"{topic}-{number}"].start_offset
        for path, file in sorted(state.files.items()):
            if path.startswith(f"{name}/") and path.endswith(".log"):
                content = b"".join(
                    packs.read_range(f"{DATA}/{each.pack}", each.position, each.size) for each in file.extents
                )
                for batch in iter_batches(content):
                    log.add(batch.memoryview())
    return logs


def check(logs, world, acknowledged):
    assert not any(log.open for log in logs.values()), "a transaction is open"
    places = {place for each in world.committed for place in each}
    for key, log in logs.items():
        assert all((key, at) in places or at in world.logs[key].visible for at in log.visible), "an abort is undone"
    for number, written in enumerate(world.committed):
        has = {at in logs[key].visible for key, at in written if at >= logs[key].start}
        assert len(has) < 2, "a transaction is committed in part"
        assert number >= acknowledged or has != {False}, "an acknowledged transaction is missing"
    offsets = committed_offsets(logs)
    for (_, *key), offset in offsets.items():
        log, own = logs[tuple(key)], world.logs[tuple(key)]
        assert offset <= log.end, "a group is ahead of its records"
        assert log.values(log.start, offset) == own.values(log.start, offset), "a group has passed an aborted record"
    for topic, following in STAGES.items():
        read, copied = Counter(), Counter()
        for number in PARTITIONS:
            offset = offsets.get(OffsetKey("stage", topic, number), 0)
            assert offset >= logs[topic, number].start, "a group needs deleted records"
            read.update(world.logs[topic, number].values(0, offset))
            log = logs[following, number]
            copied.update(world.logs[following, number].values(0, log.start) + log.values(log.start, log.end))
        assert read == copied, "a result is lost or doubled"


def run(seed):
    world, packs = World(chance := random.Random(seed)), Packs()
    state, cluster, points = State("", 10**9, (), {}, {}, {}), new_cluster(world, packs), []
    for sequence in range(1, POINTS + 1):
        world.step(chance.randrange(100))
        if chance.random() < 0.3:
            cluster = new_cluster(world, packs)
        packer, acknowledged = Packer(packs, sequence, 1, {}, lambda _: None), len(world.committed)
        state = cluster.capture(Order("", state, True, 1, True, 1, packer, (), (), False, lambda _: None)).state
        packer.finish()
        assert not state.lagging
        points.append((restored(state, packs), acknowledged))
    world.step(3000)  # The open transactions end.
    for logs, acknowledged in points:
        check(logs, world, acknowledged)


@pytest.mark.parametrize("seed", range(amount(5, long=2000)))
def test_each_point_is_consistent(seed):
    run(seed)


def ignore_markers(monkeypatch):
    commits_in = cut.Search._commits_in
    monkeypatch.setattr(
        cut.Search,
        "_commits_in",
        lambda self, key, test: commits_in(self, key, test) if "_follow" in test.__qualname__ else (),
    )


def trust_markers_without_records(monkeypatch):
    def number(markers, probes, commits):
        return number_markers([each._replace(records=range(1)) for each in markers], probes, commits)

    monkeypatch.setattr(cut, "number_markers", number)


def read_starts_last(monkeypatch):
    def state(self, found):
        self._follow_topics(self._read_starts())
        return original(self, found)

    original = source.Cluster._state
    monkeypatch.setattr(source.Cluster, "_state", state)


MISTAKES = {
    "no cut": lambda patch: patch.setattr(source, "find_cut", lambda *_: cut.Cut({}, {})),
    "groups are not followed": lambda patch: patch.setattr(cut.Search, "_follow_group", lambda *_: None),
    "groups are not read first": lambda patch: patch.setattr(source, "GROUPS_TOPIC", "none"),
    "added markers are ignored": ignore_markers,
    "no marker is a repetition": trust_markers_without_records,
    "starts are read last": read_starts_last,
}


# These save the search for a seed.
FIRST_SEEDS = {"added markers are ignored": 15, "no marker is a repetition": 10}


@pytest.mark.extended
@pytest.mark.parametrize("mistake", MISTAKES)
def test_simulation_finds_a_mistake(monkeypatch, mistake):
    MISTAKES[mistake](monkeypatch)
    with pytest.raises(AssertionError, match=r"an? \w+ (is|has|needs|transaction)"):  # noqa: PT012
        for seed in range(FIRST_SEEDS.get(mistake, 0), 400):
            run(seed)


@pytest.mark.parametrize(
    ("kinds", "probes", "numbers"),
    [
        ("rr", [(0, 0, 1)], [range(1, 3), range(2, 4)]),
        ("rr", [(0, 0, 1), (2, 3, 3)], [range(2, 3), range(3, 4)]),
        ("r-r", [(0, 0, 0)], [range(1, 2), range(1, 3), range(2, 4)]),
        ("r-r", [(0, 0, 0), (3, 0, 2)], [range(1, 2), range(1, 2), range(2, 3)]),
    ],
)
def test_probes_bound_the_numbers_of_markers(kinds, probes, numbers):
    markers = [Marker(offset, range(1) if kind == "r" else None) for offset, kind in enumerate(kinds)]
    assert number_markers(markers, [Probe(*each) for each in probes], 3) == numbers
