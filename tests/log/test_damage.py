"""Every byte of a log directory is flipped, and every file cut at every length, after a clean stop and a crash.

A read returns the original data or an error. Damage in other files than segments loses no records. Only recovery
truncates a log. An error names the file. `make test` tries some hundreds of places in one directory; `make damage`
(KSTORE_DAMAGE=all) tries every place in 256 KiB of directories.

The format cannot reveal three kinds of damage: a changed base offset or leader epoch, which are outside the CRC;
changed numbers in files without a CRC (checkpoints, leader epochs, the transaction index, partition.metadata,
meta.properties); and a cut at the boundary of a batch or an entry. The records are all there then, and `kstore log
verify` finds the damage of a log, wherever it is.
"""

import logging
import os
import random
import shutil
import tempfile
from collections.abc import Iterator
from pathlib import Path

import pytest

from kstore.errors import ConfigError
from kstore.log.dirs.manager import LogManager
from kstore.log.partition.partition_log import PartitionLog
from kstore.log.storage.directory import DAMAGED_SUFFIX
from kstore.operations.verifying.directory_check import DirectoriesCheck
from kstore.operations.verifying.findings import Findings
from kstore.operations.verifying.progress import SilentProgress
from tests.log.build import NOW, TP, append, batch, content
from tests.log.damaged import (
    BASE_OFFSET,
    TOPIC_ID,
    Batch,
    Original,
    Scratch,
    found_by,
    look,
    producers_of,
    walk,
)

EXHAUSTIVE = os.environ.get("KSTORE_DAMAGE") == "all"
# Enough directories for 256 KiB, half of them after a clean stop and half after a crash.
SEEDS = range(26 if EXHAUSTIVE else 1)
SAMPLED = 350

# Positions of the batch header fields that a search by offset uses.
LENGTH, MAGIC, LAST_OFFSET_DELTA, HEADER = range(8, 12), 16, range(23, 27), 61
ENTRY_BYTES = {"index": 8, "timeindex": 12, "txnindex": 34}
FILES_WITHOUT_CRC = ("checkpoint", "meta.properties", "partition.metadata", ".txnindex")
# A batch that cannot be found hides what follows it up to the next index entry.
HIDDEN = 4

# The maximum number of failing places that are reported.
TOLD = 20

FLIP, CUT = "flip", "cut"


@pytest.fixture
def fast(tmp_path: Path) -> Iterator[Path]:
    """A directory in memory (/dev/shm) if possible, otherwise on the disk."""
    if not os.access("/dev/shm", os.W_OK):
        yield tmp_path
        return
    path = Path(tempfile.mkdtemp(prefix="kstore-damage-", dir="/dev/shm"))
    yield path
    shutil.rmtree(path)


@pytest.fixture(autouse=True)
def without_logging() -> Iterator[None]:
    logging.disable(logging.CRITICAL)
    yield
    logging.disable(logging.NOTSET)


class Damage:
    """One place in one file."""

    def __init__(self, original: Original, kind: str, name: str, position: int) -> None:
        self.original = original
        self.kind = kind
        self.name = name
        self.position = position
        self.batch: Batch | None = None
        if name.endswith(".log"):
            self.batch = original.batch_at(name, position)
            self.in_batch = position - self.batch.position

    def __str__(self) -> str:
        return f"{self.kind} {self.name} at {self.position}"

    @property
    def data(self) -> bytes:
        content = self.original.files[self.name]
        if self.kind == CUT:
            return content[: self.position]
        changed = bytearray(content)
        # The flipped bit varies with the position, so that all bits are covered.
        changed[self.position] ^= 1 << ((5 * self.position + self.position // 8) % 8)
        return bytes(changed)

    @property
    def is_at_boundary(self) -> bool:
        """True if the file is cut between two batches or entries, so that the rest looks intact."""
        if self.batch is not None:
            return self.kind == CUT and self.in_batch == 0
        size = ENTRY_BYTES.get(self.name.rpartition(".")[2])
        return self.kind == CUT and size is not None and self.position % size == 0

    @property
    def is_of_an_offset(self) -> bool:
        """True if the damage changes the offsets of a batch, so that it may seem to contain later appends."""
        return self.batch is not None and (self.in_batch in BASE_OFFSET or self.in_batch in LAST_OFFSET_DELTA)

    @property
    def is_untold(self) -> bool:
        """True if the format has no means to detect this damage."""
        if self.is_at_boundary:
            return True
        if self.batch is not None:
            return self.kind == FLIP and self.in_batch in BASE_OFFSET
        return self.name.endswith(FILES_WITHOUT_CRC) and not (self.kind == CUT and self.name.endswith(".txnindex"))


def places(original: Original) -> list[tuple[str, str, int]]:
    return [
        (kind, name, at) for name, data in original.files.items() for kind in (FLIP, CUT) for at in range(len(data))
    ]


@pytest.mark.timeout(3600)
@pytest.mark.parametrize("clean", [True, False], ids=["stopped", "crashed"])
@pytest.mark.parametrize("seed", SEEDS)
def test_damage_is_never_served_and_costs_no_more_than_it_must(fast: Path, clean: bool, seed: int) -> None:
    original = Original(fast / "original", seed, clean=clean)
    scratch = Scratch(fast / "scratch", original.files)
    chosen = places(original)
    if not EXHAUSTIVE:
        chosen = random.Random(seed).sample(chosen, SAMPLED)
    broken = []
    for place in chosen:
        damage = Damage(original, *place)
        scratch.damage(damage.name, damage.data)
        try:
            if (
                clean
                and damage.kind == FLIP
                and damage.batch
                and (damage.in_batch < HEADER or damage.position % 8 == 0)
            ):
                assert verify(scratch.root), "verify found nothing"
            check(scratch, damage)
        except Exception as error:
            broken.append(f"{damage}: {type(error).__name__} {error}")
            if len(broken) == TOLD:
                break
        scratch.restore()
    assert not broken, "\n".join(broken)


def verify(root: str) -> int:
    findings = Findings()
    check = DirectoriesCheck(findings, SilentProgress())
    check.read_metadata(root)
    check.run(root)
    return findings.damage + findings.notices  # a damaged range before the last batch may have been left by compaction


def check(scratch: Scratch, damage: Damage) -> None:
    try:
        manager = scratch.open()
    except ConfigError as error:
        if damage.name == "meta.properties" and f"{scratch.root}/meta.properties" in str(error):
            return
        raise
    try:
        assert manager.dirs[0].failure is None
        log = manager.get(TP)
        if log is None:
            check_refused(manager, damage)
        elif damage.batch is not None:
            check_log(log, damage, damage.batch)
        else:
            check_beside(log, damage)
        if log is not None and not damage.is_of_an_offset:
            check_goes_on(log)
    finally:
        manager.close_handles()


def check_refused(manager: LogManager, damage: Damage) -> None:
    """Checks the reason for a log that is offline."""
    reason = manager.offline[TP]
    assert os.path.basename(damage.name) in reason
    # Either the topic id is unreadable, or the first batch seems to have an old message format.
    assert damage.name.endswith("partition.metadata") or (damage.batch and damage.in_batch == MAGIC)


def check_log(log: PartitionLog, damage: Damage, hit: Batch) -> None:
    original = damage.original
    before = {offset for offset in original.by_offset if offset < hit.base_offset}
    behind = {offset for offset in original.by_offset if offset > hit.base_offset}
    hidden = {offset for offset in behind if original.by_offset[offset].file == hit.file}
    seen, walked = look(log, original), walk(log, original)
    # All batches before the damage must be readable.
    assert seen.good >= before
    assert walked.good >= before
    if not damage.is_untold:
        assert not walked.forged
        # A read at an offset that the damaged header no longer covers may return a later batch.
        assert not seen.forged or (
            damage.kind == FLIP and (damage.in_batch in LENGTH or damage.in_batch in LAST_OFFSET_DELTA)
        )
    if original.clean or hit.next_offset <= original.recovery_point:
        if damage.kind == FLIP and not damage.is_untold:
            assert len(seen.refused) <= HIDDEN
        # Only the end of the log may be cut off, because appends must not follow garbage. A file keeps the cut bytes.
        if seen.gone and not damage.is_at_boundary:
            assert any(damage.data[hit.position :].endswith(data) for data in kept(log))
        if seen.gone and original.clean:
            assert hit.file == original.batches[-1].file
            assert not seen.gone & before
        if original.clean:
            assert seen.good >= behind - hidden
        return
    # After recovery the log ends before the damage, and the rest is intact.
    if not damage.is_untold and seen.good != set(original.by_offset):
        assert seen.good == before
        assert not seen.refused
        assert log.log_end_offset == hit.base_offset


def kept(log: PartitionLog) -> list[bytes]:
    """Returns the contents of the files that keep flushed bytes which were cut off the log."""
    found = [log.directory.read_file(name) for name in log.directory.names() if name.endswith(DAMAGED_SUFFIX)]
    return [data for data in found if data]


def check_beside(log: PartitionLog, damage: Damage) -> None:
    """Damage in any other file costs no records."""
    original = damage.original
    every = set(original.by_offset)
    seen = look(log, original)
    assert (seen.good, seen.forged) == (every, [])
    assert walk(log, original).good == every
    assert log.log_end_offset == original.end_offset
    assert producers_of(log) == original.producers
    if damage.is_untold:
        return
    assert log.topic_id == TOPIC_ID
    assert log.leader_epoch_cache.entries == original.epochs
    assert log.collect_aborted_transactions(0, log.log_end_offset) == original.aborted
    for timestamp, expected in original.times:
        assert found_by(log, timestamp) == expected


def check_goes_on(log: PartitionLog) -> None:
    """Checks that a new batch can be appended and read, whatever the damage was."""
    records = batch(3, timestamp=NOW + 1000)
    info = append(log, records, leader_epoch=max(log.latest_epoch, 0), now_ms=NOW + 1000)
    assert content(log.read(info.first_offset, max_bytes=1)) == bytes(records)
