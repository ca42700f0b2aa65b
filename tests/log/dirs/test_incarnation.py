"""An incarnation and its epoch last as long as no written data can have been lost (rule complete-data)."""

import errno
import shutil
from pathlib import Path

import pytest

from kstore.log.dirs.incarnation import Incarnation
from kstore.log.dirs.lineage import has_same_lineage
from kstore.log.dirs.log_dirs import end_incarnation
from kstore.log.file_table import CLEAN_SHUTDOWN_FILE, INCARNATION_FILE
from kstore.log.storage.log_dir import LogDir
from kstore.log.storage.lost_pages import unmark_failed


class Start:
    """A start up to the loading of the logs, which removes the marks of a clean shutdown."""

    def __init__(self, root: Path, names="ab", *, boot="boot 1", lock="lock", flushes=False):
        self.dirs = [LogDir(str(root / name)) for name in names]
        locks = {each.path: f"{lock} {boot}" for each in self.dirs}
        self.incarnation = Incarnation(self.dirs, boot, locks, flushes=flushes)
        self.incarnation.keep()
        for name in names:
            (root / name / CLEAN_SHUTDOWN_FILE).unlink(missing_ok=True)

    def claim(self, *, has_loss=False):
        return self.incarnation.judge(has_loss=has_loss)

    def register(self, epoch, *, is_uncompared=False):
        claim = self.claim()
        self.incarnation.announce(claim)
        self.incarnation.confirm(claim, epoch, is_uncompared=is_uncompared)
        return claim


@pytest.fixture
def root(tmp_path):
    for name in "abcd":
        (tmp_path / name).mkdir()
        (tmp_path / name / "meta.properties").touch()
    return tmp_path


@pytest.fixture
def first(root):
    """The incarnation of a broker that was killed in epoch 7."""
    claim = Start(root).register(7)
    assert claim.previous_epoch == -1
    return claim.incarnation


def close(root, epoch, names="ab"):
    for name in names:
        (root / name / CLEAN_SHUTDOWN_FILE).write_text(f'{{"version":0,"brokerEpoch":{epoch}}}')


def assert_in_doubt(claim, first):
    assert not has_same_lineage(first, claim.incarnation)
    assert claim.previous_epoch == -1


def test_proof_survives_a_crash_of_the_process(root, first):
    assert Start(root).register(8)[:2] == (first, 7)
    assert Start(root).claim()[:2] == (first, 8)


@pytest.mark.parametrize("other", [{"boot": "boot 2"}, {"lock": "of a copy"}])
def test_proof_ends_with_a_crash_of_the_machine_and_in_a_copy(root, first, other):
    assert_in_doubt(Start(root, **other).claim(), first)


def test_broker_that_flushes_keeps_its_lineage_and_its_epoch_over_power_cuts(root):
    incarnations = [Start(root, flushes=True).register(7).incarnation]
    for epoch in (8, 9):
        start = Start(root, boot=f"boot {epoch}", lock=f"device {epoch}", flushes=True)
        claim = start.register(epoch)
        assert (start.incarnation.is_uncompared, claim.previous_epoch) == (True, epoch - 1)
        assert has_same_lineage(incarnations[0], claim.incarnation)
        assert claim.incarnation not in incarnations
        incarnations.append(claim.incarnation)


def test_lineage_ends_if_the_last_process_or_a_topic_did_not_flush(root):
    first = Start(root, flushes=True).register(7).incarnation
    assert_in_doubt(Start(root, boot="boot 2").incarnation.judge(has_loss=False, has_unflushed_topic=True), first)
    Start(root, flushes=False).register(8)
    assert_in_doubt(Start(root, boot="boot 2", flushes=True).claim(), first)


def test_pending_comparison_survives_kills_and_shutdowns_until_it_is_confirmed(root):
    Start(root, flushes=True).register(7)
    Start(root, boot="boot 2", flushes=True).register(8, is_uncompared=True)
    assert Start(root, boot="boot 2").incarnation.is_uncompared
    close(root, 8)
    start = Start(root, boot="boot 2", flushes=True)
    assert start.incarnation.is_uncompared
    start.register(9, is_uncompared=True)
    start.incarnation.confirm_comparison()
    assert not Start(root, boot="boot 2").incarnation.is_uncompared
    end_incarnation(start.dirs)
    start.incarnation.confirm_comparison()
    assert Start(root, boot="boot 2").claim().previous_epoch == -1


def test_proof_of_a_clean_shutdown_survives_failed_starts_and_reboots(root, first):
    close(root, 7)
    for boot in ("boot 2", "boot 3", "boot 3"):
        assert Start(root, boot=boot).claim()[:2] == (first, 7)
    Start(root, boot="boot 4").register(8)
    assert_in_doubt(Start(root, boot="boot 5").claim(), first)


def test_proof_ends_with_a_disk_error_even_if_the_process_dies_at_once(root, first):
    LogDir(str(root / "b")).fail("flushing", OSError(errno.EIO, "Input/output error"))
    assert_in_doubt(Start(root).claim(), first)
    unmark_failed(str(root / "b"))  # The logs are loaded, and the start fails before it registers.
    assert_in_doubt(Start(root).claim(), first)


def test_epoch_of_kafkas_shutdown_counts(root):
    close(root, 12)
    assert Start(root).claim().previous_epoch == 12
    assert Start(root, boot="boot 2").claim().previous_epoch == 12


def test_shutdown_without_an_epoch_replaces_the_stored_one(root, first):
    close(root, -1)
    assert Start(root).claim()[:2] == (first, -1)


def test_start_with_an_unmounted_disk_leaves_the_proof_of_the_other(root, first):
    close(root, 7)
    (root / "b").rename(root / "away")
    (root / "b").mkdir()
    assert_in_doubt(Start(root).claim(), first)
    shutil.rmtree(root / "b")
    (root / "away").rename(root / "b")
    assert Start(root, boot="boot 2").claim()[:2] == (first, 7)


def test_emptied_directory_proves_nothing_with_its_hidden_files(root, first):
    close(root, 7)
    (root / "b" / "meta.properties").unlink()
    assert_in_doubt(Start(root).claim(), first)


def test_registration_whose_response_was_not_stored_is_sent_again(root, first):
    start = Start(root)
    start.incarnation.announce(sent := start.claim())
    assert Start(root).claim() == sent
    assert Start(root).claim(has_loss=True).registration != sent.registration
    pending = (root / "b" / INCARNATION_FILE).read_bytes()
    start.incarnation.confirm(sent, 8)
    assert Start(root).claim().registration != sent.registration
    (root / "b" / INCARNATION_FILE).write_bytes(pending)
    assert Start(root).claim() == sent


def test_lost_batches_are_not_forgotten_by_a_start_that_fails(root, first):
    close(root, 7)
    start = Start(root)
    start.dirs[1].record_lost_batches()
    assert_in_doubt(start.claim(), first)
    assert_in_doubt(Start(root).claim(), first)


def test_file_of_an_earlier_version_continues_its_incarnation(root):
    name = "A" * 21 + "Q"
    (root / "a" / INCARNATION_FILE).write_text(f"version=1\nincarnation={name}\nboot.id=boot 1\ndirectories=1\n")
    assert Start(root, "a").claim()[:2] == (name, -1)


@pytest.mark.parametrize(
    "content",
    [
        None,
        b"",
        b"version=1\n",
        b"version=2\nincarnation=AAAAAAAAAAAAAAAAAAAAAA\nboot.id=boot 1\ndirectories=2\n",
        b"version=1\nincarnation=x\nboot.id=boot 1\ndirectories=2\nbroker.epoch=7\n",
        b"version=1\nboot.id=boot 1\ndirectories=2\nbroker.epoch=seven\n",
        b"\xff\x00",
    ],
)
def test_missing_or_damaged_file_proves_nothing(root, first, content):
    file = root / "b" / INCARNATION_FILE
    file.unlink() if content is None else file.write_bytes(content)
    assert_in_doubt(Start(root).claim(), first)


def test_directories_of_different_incarnations_begin_another_one(root, first):
    other = Start(root, "cd").register(9).incarnation
    claim = Start(root, "ac").claim()
    assert_in_doubt(claim, first)
    assert claim.incarnation != other


@pytest.mark.parametrize("names", ["a", "abc"])
def test_changed_set_of_directories_starts_a_new_incarnation(root, first, names):
    """A removed directory may have held the only copy of a partition."""
    assert Start(root, names).claim().incarnation != first


@pytest.mark.parametrize("names", ["a", "ab"])
def test_failed_disk_ends_the_proof_of_all_directories(root, first, names):
    end_incarnation(Start(root).dirs)
    assert_in_doubt(Start(root, names).claim(), first)


def test_unreadable_directory_goes_offline(root, first):
    (root / "b" / INCARNATION_FILE).unlink()
    (root / "b" / INCARNATION_FILE).mkdir()
    start = Start(root)
    assert_in_doubt(start.claim(), first)
    assert [each.failure is None for each in start.dirs] == [True, False]


def test_proof_that_a_full_disk_could_not_store_is_not_continued(root, first, monkeypatch):
    def full(path, content):
        raise OSError(errno.ENOSPC, "injected")

    close(root, 7)
    with monkeypatch.context() as patched:
        patched.setattr("kstore.log.dirs.incarnation.replace_file", full)
        start = Start(root)
        assert start.register(8)[:2] == (first, 7)
    assert start.dirs[0].failure is None
    assert_in_doubt(Start(root).claim(), first)
