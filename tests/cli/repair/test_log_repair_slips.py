"""`kstore log repair` with a backup that is wrong, old or short, and on logs that only look damaged."""

import os
import shutil

import pytest

from kstore import Log, backup
from tests.damage.harm import batches_in, flip
from tests.log.damaged import read_files


def write(path, numbers, word="paid", **config):
    """Returns the first segment."""
    with Log.open(path, **config) as log:
        for number in numbers:
            log.append(f"{word} {number:03}", key=str(number if number % 2 else 0))
            log.flush()
    return min(path.glob("*/*.log"))


def offsets(path):
    with Log.open(path) as log:
        return [record.offset for record in log.read()]


@pytest.fixture
def data(tmp_path):
    return tmp_path / "data"


@pytest.fixture
def copy(tmp_path):
    return tmp_path / "copies/data"


@pytest.mark.parametrize("number", [0, 4, 9])
def test_backup_with_other_records_at_the_same_offsets_is_refused(kstore, data, copy, number):
    write(data, [])
    shutil.copytree(data, copy)
    write(copy, range(10), "owed")
    segment = write(data, range(10))
    flip(segment, batches_in(segment)[number].position + 70)
    before = read_files(data)
    assert "different records" in kstore("log", "repair", data, "--from", copy, "--execute").err
    assert read_files(data) == before


def test_nothing_is_given_up_for_a_backup_without_the_partition(kstore, data, copy):
    flip(write(data, range(10)), 70)
    write(copy, range(10)).parent.rename(copy / "other-0")
    before = read_files(data)
    assert "lacks" in kstore("log", "repair", data, "--from", copy, "--give-up", "--execute").err
    assert read_files(data) == before


def test_only_records_after_the_backup_are_given_up(kstore, data, copy):
    write(data, range(7))
    backup(data, copy)
    segment = write(data, range(7, 10))
    os.truncate(segment, batches_in(segment)[2].position + 30)
    done = kstore("log", "repair", data, "--from", copy, "--give-up", "--execute")
    assert offsets(data) == list(range(7))
    assert "offsets 7 to 9" in done.out


def test_records_beyond_an_old_checkpoint_are_no_damage(kstore, data, copy):
    write(data, range(5))
    shutil.copytree(data, copy)
    partition = write(copy, range(5, 10)).parent
    shutil.copytree(partition, data / partition.name, dirs_exist_ok=True)
    assert "nothing to repair" in kstore("log", "repair", data, "--give-up", "--execute").out
    assert offsets(data) == list(range(10))


@pytest.mark.parametrize("position", [10, 16])
def test_header_beside_a_gap_is_restored(kstore, data, position):
    write(data, range(30), cleanup_policy="compact", segment_bytes=1500)
    with Log.open(data, cleanup_policy="compact") as log:
        log.compact()
    segment = min(data.glob("*/*.log"))
    before = segment.read_bytes()
    flip(segment, batches_in(segment)[2].position + position, 4)
    assert "restore the header" in kstore("log", "repair", data, "--give-up", "--execute").out
    assert segment.read_bytes() == before


@pytest.mark.parametrize(("harm", "at"), [(flip, 70), (os.truncate, 0)])
def test_flushed_end_comes_from_the_backup_after_a_kill(kstore, data, copy, harm, at):
    segment = write(data, range(10))
    backup(data, copy)
    (data / ".kafka_cleanshutdown").unlink()
    harm(segment, batches_in(segment)[-1].position + at)
    assert kstore("log", "repair", data, "--from", copy, "--execute").status == 0
    assert offsets(data) == list(range(10))
