"""Open records get the decision of their own transaction, and never that of another one."""

import asyncio

import pytest

from kstore.coordinator.transaction.lost_markers import Decisions, StoredMarker
from kstore.coordinator.transaction.metadata import PREPARE_ABORT, PREPARE_COMMIT, created

COMMIT, ABORT = True, False


@pytest.mark.parametrize(
    ("version", "decided", "markers", "open_epoch", "expected"),
    [
        pytest.param(0, [], [], 5, None, id="no decision"),
        pytest.param(0, [(10, COMMIT)], [], 5, COMMIT, id="skipped commit"),
        pytest.param(0, [(10, ABORT)], [], 5, ABORT, id="skipped abort"),
        pytest.param(0, [(10, COMMIT)], [(10, COMMIT)], 5, None, id="later transaction"),
        pytest.param(0, [(10, COMMIT)], [], 6, None, id="later producer"),
        pytest.param(0, [(10, ABORT), (20, COMMIT)], [(10, ABORT)], 5, COMMIT, id="commit after an abort"),
        pytest.param(0, [(10, ABORT), (20, COMMIT)], [(10, COMMIT)], 5, None, id="marker of the abort is lost too"),
        pytest.param(0, [(10, ABORT), (20, COMMIT)], [(15, COMMIT)], 5, COMMIT, id="marker of the abort is deleted"),
        pytest.param(2, [(10, COMMIT)], [(10, COMMIT)], 4, COMMIT, id="version 2 needs no times"),
        pytest.param(2, [(10, COMMIT)], [], 5, None, id="later transaction of version 2"),
        pytest.param(2, [(10, ABORT), (20, COMMIT)], [], 3, None, id="aborted transaction of version 2"),
    ],
)
def test_decision_without_marker(version, decided, markers, open_epoch, expected):
    async def has_marker(since_ms, is_wanted):
        return any(is_wanted(StoredMarker(*each)) for each in markers if each[0] >= since_ms)

    decisions = Decisions()
    for time_ms, is_commit in decided:
        state = PREPARE_COMMIT if is_commit else PREPARE_ABORT
        decisions.add(created(1, 1000, time_ms)._replace(state=state, producer_epoch=5, version=version))
    found = asyncio.run(decisions.without_marker(open_epoch, has_marker))
    assert (found and found.state is PREPARE_COMMIT) == expected


@pytest.mark.parametrize(("written_ms", "is_decided"), [(9, True), (11, False)])
def test_marker_that_retention_has_deleted_is_not_missing(written_ms, is_decided):
    async def has_marker(since_ms, is_wanted):
        return False

    decisions = Decisions()
    decisions.add(created(1, 1000, 10)._replace(state=PREPARE_COMMIT, producer_epoch=5))
    assert (asyncio.run(decisions.without_marker(5, has_marker, written_ms=written_ms)) is not None) == is_decided
