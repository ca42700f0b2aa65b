"""A start after real write errors, while the page cache still has the pages that the disk has lost."""

import os
from contextlib import suppress

import pytest

import kstore
from kstore.log.file_table import FAILED_FILE
from tests.chaos.disk import fill, small_disk, why_no_ext4


@pytest.mark.slow
def test_records_of_a_failed_flush_reach_the_disk_at_the_next_start(tmp_path):
    if why_not := why_no_ext4():
        pytest.skip(why_not)
    values = [os.urandom(500_000) for _ in range(12)]
    # Writes to new blocks of the inner disk fail while the outer one is full.
    with small_disk(tmp_path / "outer", 32) as outer, small_disk(outer / "inner", 64, "ext4") as inner:
        for _ in range(300):  # uses all blocks of the journal, so that only records get errors
            with open(inner / "other", "wb") as other:
                os.fsync(other.fileno())
        log = kstore.Log.open(inner / "log", durable=False, background=False)
        log.append(values[0])
        log.flush()
        for value in values[1:-1]:
            log.append(value)
        fill(outer / "filler")
        with pytest.raises(kstore.KafkaStorageError):
            log.flush()
        (outer / "filler").unlink()
        with suppress(kstore.KafkaStorageError):
            log.close()

        with kstore.Log.open(inner / "log", background=False) as log:
            log.append(values[-1])
        for path in inner.rglob("*.log"):
            with path.open("rb") as file:
                os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)
        with kstore.Log.open(inner / "log", background=False) as log:
            assert [hash(record.value) for record in log] == [hash(value) for value in values]
        assert not (inner / "log" / FAILED_FILE).exists()
