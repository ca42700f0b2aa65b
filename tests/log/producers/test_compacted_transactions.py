"""Recovery from a snapshot that was written in the middle of a transaction."""

from pathlib import Path

import pytest

from kstore._native.checksum import crc32c
from kstore.log.config import LogConfig
from kstore.log.partition.partition_log import PartitionLog
from kstore.log.storage.directory import LOG_SUFFIX, file_name
from tests.fix_broker import batch
from tests.log import build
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


def own_batch(offset: int) -> bytearray:
    return build.batch(base_offset=offset, producer_id=7, producer_epoch=0, base_sequence=offset, transactional=True)


def emptied_marker(offset: int) -> bytearray:
    header = build.marker(7, base_offset=offset)[:57] + bytes(4)
    header[8:12] = (len(header) - 12).to_bytes(4)
    header[17:21] = crc32c(bytes(header[21:])).to_bytes(4)
    return header


@pytest.mark.parametrize(
    ("batches", "stable_offset"),
    [
        pytest.param([build.batch(base_offset=3)], 4, id="marker is removed"),
        pytest.param([emptied_marker(2), build.batch(base_offset=3)], 4, id="marker is emptied"),
        pytest.param([own_batch(3)], 3, id="next transaction is open"),
        pytest.param([build.batch(2, base_offset=2)], 1, id="still open"),
        pytest.param([own_batch(2), build.batch(base_offset=3)], 1, id="continued"),
    ],
)
@pytest.mark.parametrize("index", [b"", b"torn", (9).to_bytes(8)], ids=["empty", "torn", "wrong"])
def test_transaction_that_began_below_the_log_start(
    tmp_path: Path, batches: list[bytearray], stable_offset: int, index: bytes
) -> None:
    config = LogConfig(cleanup_policy=("compact", "delete"))
    log = build.open_log(tmp_path, config)
    build.append(log, own_batch(0))
    build.append(log, build.batch())
    log.roll(now_ms=build.NOW)
    log.close()
    (tmp_path / file_name(2, LOG_SUFFIX)).write_bytes(b"".join(batches))
    (tmp_path / file_name(2, ".index")).write_bytes(index)
    log = build.open_log(tmp_path, config, log_start_offset=1, recovery_point=2, clean_shutdown=False)
    log.update_high_watermark(4)
    assert (log.log_end_offset, log.last_stable_offset) == (4, stable_offset)
    log.close()
