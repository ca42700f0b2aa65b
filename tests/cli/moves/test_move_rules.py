"""The rules behind the check of moves, their progress, and the status during a move. No broker runs."""

from types import SimpleNamespace

import pytest

from kstore.cli.clients.partition import Partition
from kstore.cli.inspection.disks import Disks
from kstore.cli.inspection.health import status_of
from kstore.cli.inspection.moves import copy_progress
from kstore.cli.inspection.retention import stricter_keys
from kstore.cli.moves.disk_space import missing_bytes, required_bytes
from kstore.cli.moves.stalls import Pace

FOREVER = {"cleanup.policy": "delete", "retention.ms": "-1", "retention.bytes": "-1", "delete.retention.ms": "100"}
COMPACT, SHORT = {"cleanup.policy": "compact"}, {"retention.ms": "5"}


@pytest.mark.parametrize(
    ("old", "new", "expected"),
    [
        ({}, SHORT, ["retention.ms"]),
        (SHORT, {}, []),
        ({"retention.bytes": "10"}, {"retention.bytes": "9"}, ["retention.bytes"]),
        (COMPACT, COMPACT | SHORT, []),
        (COMPACT | SHORT, SHORT, ["cleanup.policy"]),
        (COMPACT, {}, []),
        ({}, COMPACT, ["cleanup.policy"]),
        ({"cleanup.policy": "compact,delete"}, {"cleanup.policy": "delete, compact"}, []),
        (COMPACT, COMPACT | {"delete.retention.ms": "1"}, ["delete.retention.ms"]),
        ({"offsets.retention.minutes": "9"}, {"offsets.retention.minutes": "8"}, ["offsets.retention.minutes"]),
    ],
)
def test_only_settings_that_delete_more_are_stricter(old, new, expected):
    assert list(stricter_keys(FOREVER | old, FOREVER | new)) == expected


def test_only_missing_bytes_count_in_the_directory_that_gets_them():
    half, new = ("t", 0), ("t", 1)
    disks = Disks({half: 50}, None, None, ["/a", "/b"], {half: "/a"}, {half: "/b"}, {}, {half: 20})
    assert missing_bytes(disks, {half: 100, new: 70}, {}) == {"/a": 50, "/b": 70}
    assert missing_bytes(disks, {half: 50, new: 70}, {half: "/b", new: "/a"}) == {"/a": 70, "/b": 30}
    assert (required_bytes(500, 1000), required_bytes(3, 1000)) == (550, 6)


def test_half_a_copy_does_not_look_complete_while_its_source_is_down():
    key = ("t", 0)
    survey = SimpleNamespace(partitions={key: Partition(*key, None, [2, 1], [1])})
    source, half = (Disks({key: size}, None, None, [], {}, {}, {}, {}) for size in (100, 50))
    assert copy_progress(survey, key, [2], {1: source, 2: half}) == {"copied": 50, "total": 100}
    assert copy_progress(survey, key, [2], {2: half}) == {"copied": 0, "total": 0}


def test_copy_that_falls_behind_the_producers_has_no_time_left():
    pace, found = Pace(), []
    for now_s, missing in ((0, 1000), (10, 900), (20, 950), (30, 950), (40, 475)):
        pace.add(now_s, missing)
        found.append((pace.left_s, pace.is_stalled))
    assert found == [(None, False), (90, False), (None, True), (None, True), (10, False)]


@pytest.mark.parametrize(
    ("replicas", "isr", "older", "expected"),
    [
        ([1, 2, 3, 4], [1, 2, 3], set(), (0, 3)),
        ([1, 2, 3, 4], [1, 2], set(), (3, 3)),
        ([1, 2, 3, 4], [1, 2, 4], set(), (3, 3)),
        ([1, 2, 4], [1], set(), (4, 4)),
        ([1, 4], [1], set(), (0, 3)),
        ([1, 4], [1], {1}, (4, 4)),
    ],
)
def test_exit_statuses_while_broker_4_is_added(replicas, isr, older, expected):
    partition = Partition("t", 0, 1, replicas, isr).with_adding([4])
    status = status_of("id", dict.fromkeys(replicas, ("host:1", None)), 1, [partition], {"t": 2}, older)
    assert (status.exit_status, status.wait_status) == expected
