"""Open records get the decision of their own transaction, and never that of another one."""

import asyncio

import pytest

from kstore.coordinator.transaction.lost_markers import Decisions, StoredMarker
from kstore.coordinator.transaction.metadata import PREPARE_ABORT, PREPARE_COMMIT, created

COMMIT, ABORT = True, False


class Markers:
    def __init__(self, markers, *, is_complete=True):
        self._markers, self._is_complete = markers, is_complete

    async def has(self, since_ms, is_wanted):
        return any(is_wanted(StoredMarker(*each)) for each in self._markers if each[0] >= since_ms)

    async def are_complete(self, since_ms):
        return self._is_complete


@pytest.mark.parametrize(
    ("version", "decided", "markers", "open_epoch", "expected"),
    [
        pytest.param(0, [], [], 5, None, id="no decision"),
        pytest.param(0, [(10, COMMIT)], [], 5, COMMIT, id="skipped commit"),
        pytest.param(0, [(10, ABORT)], [], 5, ABORT, id="skipped abort"),
        pytest.param(0, [(10, COMMIT)], [(10, COMMIT)], 5, None, id="later transaction"),
        pytest.param(0, [(10, COMMIT)], [], 6, None, id="later producer"),
        pytest.param(0, [(10, COMMIT)], [(9, COMMIT)], 5, None, id="time of the decision is rounded up"),
        pytest.param(0, [(10, COMMIT)], [], 4, None, id="earlier producer"),
        pytest.param(0, [(10, ABORT)], [], 4, ABORT, id="fenced producer"),
        pytest.param(0, [(10, ABORT), (20, COMMIT)], [(10, ABORT)], 5, COMMIT, id="commit after an abort"),
        pytest.param(0, [(10, ABORT), (20, COMMIT)], [(10, COMMIT)], 5, None, id="marker of the abort is lost too"),
        pytest.param(0, [(10, ABORT), (20, COMMIT)], [(15, COMMIT)], 5, COMMIT, id="marker of the abort is deleted"),
        pytest.param(2, [(10, COMMIT)], [(10, COMMIT)], 4, COMMIT, id="version 2 needs no times"),
        pytest.param(2, [(10, COMMIT)], [], 5, None, id="later transaction of version 2"),
        pytest.param(2, [(10, ABORT), (20, COMMIT)], [], 3, None, id="aborted transaction of version 2"),
    ],
)
def test_decision_without_marker(version, decided, markers, open_epoch, expected):
    decisions = Decisions()
    for time_ms, is_commit in decided:
        state = PREPARE_COMMIT if is_commit else PREPARE_ABORT
        decisions.add(created(1, 1000, time_ms)._replace(state=state, producer_epoch=5, version=version))
    found = asyncio.run(decisions.without_marker(open_epoch, Markers(markers)))
    assert (found and found.state is PREPARE_COMMIT) == expected


def test_marker_that_may_be_deleted_is_not_missing():
    decisions = Decisions()
    decisions.add(created(1, 1000, 10)._replace(state=PREPARE_COMMIT, producer_epoch=5))
    assert asyncio.run(decisions.without_marker(5, Markers([], is_complete=False))) is None
