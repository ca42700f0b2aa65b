"""Recovery from a snapshot that was written in the middle of a transaction."""

from pathlib import Path

import pytest

from kstore.log.config import LogConfig
from kstore.log.partition.partition_log import PartitionLog
from kstore.log.storage.directory import LOG_SUFFIX, file_name
from tests.fix_broker import batch
from tests.replica.pair import KEY, NOW

COMPACT = LogConfig(cleanup_policy=("compact",))


@pytest.mark.parametrize(("is_compacted", "stable_offset"), [(False, 0), (True, 3)])
def test_transaction_stays_open_only_with_its_batches(tmp_path: Path, is_compacted: bool, stable_offset: int) -> None:
    log = PartitionLog.open(str(tmp_path), KEY, COMPACT, now_ms=NOW)
    first = batch(b"a", producer_id=7, producer_epoch=0, base_sequence=0, is_transactional=True)
    log.append_as_follower(first, leader_epoch=0, now_ms=NOW)
    log.roll(now_ms=NOW)
    log.append_as_follower((2).to_bytes(8) + batch(b"after the marker")[8:], leader_epoch=0, now_ms=NOW)
    log.close()
    if is_compacted:
        (tmp_path / file_name(0, LOG_SUFFIX)).write_bytes(b"")
    log = PartitionLog.open(str(tmp_path), KEY, COMPACT, recovery_point=2, clean_shutdown=False, now_ms=NOW)
    log.update_high_watermark(3)
    assert log.last_stable_offset == stable_offset
    log.close()
