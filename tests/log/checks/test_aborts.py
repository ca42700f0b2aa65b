"""A recovery reads no batch below the log start, so its index may lack transactions that began there."""

import pytest

from kstore.log.checks.aborts import index_faults
from kstore.log.segment.transaction_index import AbortedTxn

FOUND = (7, 2, 9, -1)


@pytest.mark.parametrize("entries", [[], [AbortedTxn(7, 5, 9, 10)]])
@pytest.mark.parametrize(("log_start_offset", "is_fault"), [(0, True), (2, True), (3, False), (10, False)])
def test_only_retained_batches_demand_an_entry(entries, log_start_offset, is_fault):
    assert any(index_faults(entries, [FOUND], complete_offset=0, log_start_offset=log_start_offset)) == is_fault
