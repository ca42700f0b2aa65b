"""A power cut leaves any subset of the sectors that were written over zeros since the last flush (rule zeros-ahead).

`test_disks.py` cuts the power of real file systems.
"""

import logging
import random
import shutil
from pathlib import Path

import pytest

import kstore
from kstore._native.storage.zeros_ahead import PIECE_BYTES, UNFINISHED
from kstore.log.segment.torn_writes import SECTOR_BYTES
from tests.cli.run import Kstore
from tests.embedded.logs import damage_in, fill_flushed, first_segment, offsets, open_log, quick_directory, zeros_of
from tests.marks import amount


@pytest.fixture
def top():
    with quick_directory() as path:
        yield Path(path)


def killed(log, target, content):
    """A copy of the log's directory whose segment has this content."""
    shutil.copytree(Path(log.path).parent, target)
    (target / "log-0" / first_segment(log).name).write_bytes(content)
    return target


def values(log):
    return [record.value for record in log]


def errors(caplog):
    return [each.message for each in caplog.records if each.levelno >= logging.ERROR]


def append_and_note(log, value, versions):
    """Adds the contents that the segment has between the two writes of the append, and after them."""
    start = log.size_in_bytes
    log.append(value)
    content = first_segment(log).read_bytes()
    versions += [content[:start] + bytes([*[0] * 8, UNFINISHED]) + content[start + 9 :], content]


@pytest.mark.parametrize("seed", range(amount(4, long=300)))
def test_missing_sectors_are_no_damage_and_no_later_batch_returns(top, opened, caplog, seed):
    chance, log = random.Random(seed), opened(top / "0")
    for life in range(1, 5):
        fill_flushed(log)
        log.append(bytes(chance.randrange(SECTOR_BYTES)))
        log.flush()
        versions, flushed, ends = [first_segment(log).read_bytes()], log.end_offset, []
        for _ in range(chance.randint(1, 20)):
            # Equal sizes let the batches of a later life end exactly where an old one begins.
            append_and_note(log, bytes([life]) * chance.choice([20, 20, 444, 2000]), versions)
            ends.append(log.size_in_bytes)
        share = chance.choice([0.1, 0.5, 1])
        content = b"".join(
            (chance.choice(versions) if chance.random() < share else versions[-1])[start : start + SECTOR_BYTES]
            for start in range(0, PIECE_BYTES, SECTOR_BYTES)
        )
        expected = values(log)[: flushed + sum(content[:end] == versions[-1][:end] for end in ends)]
        path = killed(log, top / str(life), content)

        with kstore.Log.open(path / "log-0", readonly=True) as reader:
            assert (values(reader), reader.end_offset) == (expected, len(expected))
            for offset in 2 * list(range(len(expected), log.end_offset)):
                with pytest.raises(kstore.KstoreError, match=f"offset {offset}"):
                    reader[offset]
        assert not damage_in(path)
        kstore.backup(path, top / f"backup{life}")
        assert values(kstore.Log.open(top / f"backup{life}/log-0", readonly=True)) == expected
        log = opened(path)
        assert (values(log), zeros_of(log)) == (expected, 0)
        assert (errors(caplog), list(path.rglob("*.damaged"))) == ([], [])


@pytest.mark.parametrize("value_bytes", [10, 2 * SECTOR_BYTES], ids=["same sector", "later sector"])
@pytest.mark.parametrize("case", ["torn", "one damaged byte", "flushed"])
def test_unfinished_length_before_another_batch_is_torn_only_if_unflushed_and_without_offset(
    top, opened, value_bytes, case
):
    """A follower appends several batches at once. And after a power cut, a later sector may have a later append."""
    fill_flushed(log := opened(top / "running"))
    before, start = values(log), log.size_in_bytes
    log.append(b"v" * value_bytes)
    log.append(b"later")
    if case == "flushed":
        log.flush()
    content = bytearray(first_segment(log).read_bytes())
    content[start + 8] = UNFINISHED
    if case != "one damaged byte":
        content[start : start + 8] = bytes(8)
    path = killed(log, top / "killed", content)
    assert bool(damage_in(path)) == (case != "torn")
    if case == "torn":
        kstore.backup(path, top / "backup")
        assert values(opened(top / "backup")) == values(opened(path)) == before
    else:
        with pytest.raises(kstore.BackupError, match="is damaged"):
            kstore.backup(path, top / "backup")


@pytest.mark.extended
@pytest.mark.parametrize("is_first_missing", [True, False])
def test_sector_may_end_at_any_byte_of_a_header(top, opened, caplog, is_first_missing):
    """The CRC covers neither offset nor length, so a batch can look valid without its first bytes."""
    for before in range(1, 24):
        log = opened(top / f"running{before}")
        log.extend([b""] * 300)
        fill_flushed(log)
        log.append(bytes(100))
        size = log.size_in_bytes
        log.append(bytes(100))
        overhead = log.size_in_bytes - size - 100
        log.append(bytes(SECTOR_BYTES + -(log.size_in_bytes + overhead + before) % SECTOR_BYTES))
        log.flush()
        flushed, start = log.end_offset, log.size_in_bytes
        assert (start + before) % SECTOR_BYTES == 0
        for _ in range(20):
            log.append(b"unflushed")
        content = bytearray(whole := first_segment(log).read_bytes())
        missing = range(start, start + before) if is_first_missing else range(start + before, start + before + 512)
        content[missing.start : missing.stop] = bytes(len(missing))
        path = killed(log, top / f"killed{before}", content)
        expected = list(range(log.end_offset if content == whole else flushed))
        assert offsets(kstore.Log.open(path / "log-0", readonly=True)) == expected
        after = opened(path)
        assert offsets(after) == expected
        assert (errors(caplog), list(path.rglob("*.damaged"))) == ([], [])
        after.close_all()
        log.close_all()


@pytest.mark.parametrize("end", [2048, PIECE_BYTES], ids=["one sector", "to the end"])
def test_zeros_below_the_stored_recovery_point_are_reported(top, opened, end):
    fill_flushed(log := opened(top / "running"), 40)
    log.close_all()
    fill_flushed(log := opened(top / "running"))
    content = bytearray(first_segment(log).read_bytes())
    content[1536:end] = bytes(end - 1536)
    path = killed(log, top / "killed", content)
    assert damage_in(path)
    with pytest.raises(kstore.CorruptRecordError):
        list(kstore.Log.open(path / "log-0", readonly=True))
    with pytest.raises(kstore.KafkaStorageError, match=r"position 1586|offsets 21 to 51 are missing"):
        opened(path)
    assert (path / "log-0" / first_segment(log).name).read_bytes() == content


def test_tools_stop_at_a_missing_sector_after_a_burst_has_used_up_the_zeros(top, opened, capfd, caplog):
    fill_flushed(log := opened(top / "running"))
    for _ in range(140):
        log.append(b"v" * 1000)
    content = bytearray(first_segment(log).read_bytes())
    content[4096:8192] = bytes(4096)
    path = killed(log, top / "killed", content)
    for command in (["verify"], ["repair", "--give-up", "--execute"]):
        assert Kstore(capfd)("log", *command, path).status == 0
    kstore.backup(path, top / "backup")
    assert offsets(opened(path)) == offsets(opened(top / "backup")) == list(range(14))
    assert errors(caplog) == []


@pytest.mark.parametrize("number", [2, 6, 20])
def test_zeros_in_a_value_or_an_offset_do_not_excuse_a_damaged_offset(top, caplog, number):
    with open_log(top / "running") as log:
        log.extend([b""] * 100)
        log.append(bytes(1000 + -(log.size_in_bytes + 1070) % SECTOR_BYTES))
        starts = []
        for _ in range(30):
            starts.append(log.size_in_bytes)
            log.append(bytes(3 * SECTOR_BYTES - 71))
        assert (starts[number] + number) % SECTOR_BYTES == 0  # Only so many bytes of the batch are in its first sector.
        content = bytearray(first_segment(log).read_bytes())
        content[starts[number] + 7] ^= 0x40
        open_log(path := killed(log, top / "killed", content)).close()
    assert ("follow the damage" in "".join(errors(caplog)), len(list(path.rglob("*.damaged")))) == (True, 1)


@pytest.mark.parametrize("harm", [slice(1024, 1536), slice(1510, PIECE_BYTES)], ids=["one sector", "to the end"])
def test_zeros_in_records_that_were_flushed_after_the_checkpoint_are_reported(top, opened, capfd, harm):
    fill_flushed(log := opened(top / "running"), 40)
    content = bytearray(first_segment(log).read_bytes())
    content[harm] = bytes(harm.stop - harm.start)
    path = killed(log, top / "killed", content)
    assert damage_in(path)
    with pytest.raises(kstore.BackupError, match="is damaged"):
        kstore.backup(path, top / "backup")
    assert "no sound copy" in Kstore(capfd)("log", "repair", path).out
    with pytest.raises(kstore.KafkaStorageError, match="records are lost"):
        opened(path)
