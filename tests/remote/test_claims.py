import pytest

from kstore.remote.claims import Claim, Fit, Standing, Tail, compare, fitted, may_delete
from kstore.remote.manifest import Manifest, decode_manifest
from kstore.remote.names import ObjectName
from kstore.remote.objects import BatchId
from kstore.remote.rows import Row

LAST = BatchId(3, 77)
MANIFEST = Manifest("t", leader_epoch=3, start_offset=10, end_offset=10).with_rows(
    [Row(10, 50, 1, 50), Row(50, 100, 1, 100)], (), LAST, b""
)


@pytest.mark.parametrize(
    ("tail", "fit", "bounds"),
    [
        (Tail(101, 200, BatchId(), 3, False), Fit.HOLE, (10, 101)),
        (Tail(100, 100, BatchId(), -1, False), Fit.CONTINUES, (10, 100)),
        (Tail(60, 200, LAST, 4, True), Fit.CONTINUES, (10, 100)),
        (Tail(60, 200, BatchId(3), 3, False), Fit.CONTINUES, (10, 100)),
        (Tail(60, 200, BatchId(3, 78), 3, False), Fit.DIVERGED, (10, 60)),
        (Tail(60, 200, BatchId(4, 77), 4, False), Fit.DIVERGED, (10, 60)),
        (Tail(60, 99, BatchId(), 3, False), Fit.BEHIND, (10, 100)),
        (Tail(60, 99, BatchId(), 4, False), Fit.DIVERGED, (10, 60)),
        (Tail(5, 99, BatchId(), 3, True), Fit.DIVERGED, (5, 5)),
    ],
)
def test_manifest_is_fitted_to_the_log(tail, fit, bounds):
    assert compare(MANIFEST, tail) is fit
    result = fitted(MANIFEST, fit, tail.start_offset)
    assert (result.start_offset, result.end_offset) == bounds
    assert decode_manifest(result.encode()) == result


@pytest.mark.parametrize(
    ("claim_number", "write_id", "standing", "is_open"),
    [
        (5, "confirmed", Standing.OWNER, True),
        (5, "unanswered", Standing.OWNER, False),
        (5, "rebuilt", Standing.MUST_CLAIM, True),
        (4, "older", Standing.MUST_CLAIM, True),
        (6, "later", Standing.REPLACED, True),
    ],
)
def test_leader_recognizes_its_own_swaps(claim_number, write_id, standing, is_open):
    claim = Claim()
    assert claim.next_number(4) == 5
    claim.on_swap_confirmed(MANIFEST._replace(write_id="confirmed"))
    claim.on_swap_sent(MANIFEST._replace(write_id="unanswered"))
    assert claim.on_read(MANIFEST._replace(claim=claim_number, write_id=write_id)) is standing
    assert (claim.has_open_swap, claim.is_held) == (is_open, standing is Standing.OWNER)


def test_only_objects_below_the_start_and_without_a_later_claim_are_deleted():
    names = [ObjectName(50, 2, 0), ObjectName(51, 1, 0), ObjectName(50, 3, 0)]
    assert [may_delete(each, start_offset=50, claim=2) for each in names] == [True, False, False]
