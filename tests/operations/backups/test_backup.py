"""A backup has the records of its source, and a run that fails leaves the previous one."""

import errno
import fcntl
import os
import shutil
from functools import partial
from pathlib import Path
from random import Random

import pytest

import kstore
from kstore._native.system.byte_locks import (
    EXCLUSIVE,
    try_lock,
)
from kstore.cluster import tiered
from kstore.embedded.paths.memory_directory import discard, memory_directory
from kstore.errors import CorruptIndexError, CorruptMetadataError
from kstore.operations.backups import building, pins
from kstore.operations.backups import target as target_module
from tests.embedded.host_program import Lines
from tests.embedded.logs import fill, first_segment, flip, offsets, open_log, wait_for
from tests.embedded.queues.jobs import drain
from tests.marks import amount


@pytest.fixture
def root():
    yield Path(path := memory_directory())
    discard(path)


@pytest.fixture
def log(root):
    with open_log(root / "source", segment_bytes=800) as log:
        fill(log, 35)
        yield log


def back_up(root, **options):
    return kstore.backup(root / "source", root / "backup", **options)


def saved(root):
    return list(kstore.Log.open(root / "backup", readonly=True))


@pytest.mark.parametrize("can_exchange", [True, False])
def test_second_run_copies_only_changes_and_readers_go_on(root, log, monkeypatch, can_exchange):
    if not can_exchange:
        monkeypatch.setattr(target_module.calls, "exchange", lambda *_: False)
    back_up(root)
    sealed = sorted(Path(log.path).glob("*.log"))[:-1]
    drain(log.queue(path=root / "source" / "jobs"))
    log.cursor("audit").reset(28)
    log.delete_before(3)
    fill(log, 20)
    assert back_up(root).unchanged_bytes == sum(file.stat().st_size for file in sealed)
    assert sorted(os.listdir(root)) == ["backup", "source"]
    with open_log(root / "backup") as restored:
        assert list(restored) == list(log)
        assert offsets(restored.cursor("audit")) == list(range(28, 55))
        assert drain(restored.queue(path=root / "backup" / "jobs")) == list(range(35, 55))


def test_backup_of_an_open_log_is_closed_to_other_users(root, log):
    for path in (root / "source", *(root / "source").rglob("*")):
        path.chmod(0o755)
    back_up(root)
    assert not [path for path in (root / "backup", *(root / "backup").rglob("*")) if path.stat().st_mode & 0o007]


def test_private_target_stays_private(root, log):
    (root / "source").chmod(0o755)
    (root / "backup").mkdir(0o700)
    for _ in range(2):
        back_up(root)
        assert (root / "backup").stat().st_mode & 0o777 == 0o700


@pytest.mark.parametrize("target", ["other/copy-1", "other/copies-1/monday", "backup/copy", "backup"])
def test_current_directory_and_target_in_another_log_are_refused(root, log, monkeypatch, target):
    open_log(root / "other").close()
    back_up(root)
    files = sorted(root.rglob("*"))
    monkeypatch.chdir(root / "backup")
    with pytest.raises(kstore.BackupError, match="current directory" if target == "backup" else "another log"):
        kstore.backup(root / "source", root / target)
    assert sorted(root.rglob("*")) == files


def test_compaction_during_and_between_runs(root):
    with open_log(root / "source", segment_bytes=300, cleanup_policy="compact") as log:
        for _ in range(3):
            for key in "abcabdefgh":
                log.append(str(log.end_offset), key=key)
            before = list(log)
            back_up(root, on_progress=lambda *_: log.compact())
            assert saved(root) == before


def test_truncation_during_a_run_starts_it_again(root, log):
    def truncate(*_):
        if log[5].value.startswith(b"value"):
            log.truncate_to(5)
            fill(log, 30, "other")

    back_up(root, on_progress=truncate)
    assert saved(root) == list(log)


def last_segment(log):
    return max(Path(log.path).glob("*.log"))


DAMAGE = {
    "value": lambda log: flip(first_segment(log), 70),
    "offset": lambda log: flip(first_segment(log), 75 + 6),
    "shortened": lambda log: os.truncate(first_segment(log), 150),
    "emptied": lambda log: os.truncate(first_segment(log), 0),
    "all files of a segment": lambda log: [file.unlink() for file in Path(log.path).glob("*010.*")],
    "emptied active segment": lambda log: os.truncate(last_segment(log), 0),
    "length in the active segment": lambda log: flip(last_segment(log), 9),
    "length of the last batch": lambda log: flip(last_segment(log), 4 * 76 + 9),
    "last value": lambda log: flip(last_segment(log), 4 * 76 + 70),
}
SLOW_DAMAGE = {
    "removed": lambda log: first_segment(log).unlink(),
    "queue": lambda log: flip(Path(log.queue("jobs").path), 900),
}


@pytest.mark.parametrize("name", [*DAMAGE, *(pytest.param(name, marks=pytest.mark.slow) for name in SLOW_DAMAGE)])
def test_damage_fails_the_run(root, log, name):
    back_up(root)
    before = list(log)
    (DAMAGE | SLOW_DAMAGE)[name](log)
    with pytest.raises(kstore.BackupError):
        back_up(root)
    assert saved(root) == before


@pytest.mark.parametrize("appended", [0, 9])
def test_store_that_has_lost_its_end_is_refused_unless_the_topic_is_new(root, appended):
    with kstore.LogStore.open(root / "source") as store:
        store.create("orders")
        fill(log := store.log("orders"), 5)
        back_up(root)
        log.truncate_to(3)
        fill(log, appended, "other")
        with pytest.raises(kstore.BackupError, match="does not continue"):
            back_up(root)
        store.delete("orders")
        store.create("orders")
        back_up(root)


def test_recovery_does_not_cut_a_damaged_segment_of_the_previous_backup(root, log):
    back_up(root)
    status = (file := sorted((root / "backup").rglob("*.log"))[1]).stat()
    flip(file, 70)
    os.utime(file, ns=(status.st_atime_ns, status.st_mtime_ns))
    os.replace(shutil.copy2(first_segment(log), root), first_segment(log))
    back_up(root)
    assert saved(root) == list(log)


def test_backup_between_two_renames_returns_into_an_empty_target(root, log):
    back_up(root)
    os.renames(root / "backup", root / ".backup.kstore-backup" / "old")
    (root / "backup").mkdir()
    assert back_up(root).unchanged_bytes


def test_empty_transaction_index_of_a_merged_segment_is_no_damage(root, log):
    Path(log.path, f"{5:020}.txnindex").touch()
    back_up(root)


def test_program_keeps_its_lock_on_a_file_in_the_source(root, log):
    with (root / "source" / "app.db").open("w") as file:
        fcntl.lockf(file, fcntl.LOCK_EX)
        back_up(root)
        assert not try_lock(file.fileno(), EXCLUSIVE)


@pytest.mark.parametrize("size", [7, 70])
def test_torn_end_is_left_out(root, log, size):
    with last_segment(log).open("ab") as file:
        file.write(((35).to_bytes(8) + first_segment(log).read_bytes()[8:])[:size])
    back_up(root)
    assert offsets(saved(root)) == list(range(35))


def refuse_space():
    raise OSError(errno.ENOSPC, "no space")


@pytest.mark.filterwarnings("ignore:.*fork:DeprecationWarning")
@pytest.mark.parametrize("disturb", [partial(os._exit, 9), refuse_space], ids=["kill", "full disk"])
def test_run_that_ends_at_any_line_leaves_a_whole_backup(root, log, disturb):
    back_up(root)
    with (lines := Lines(0, disturb)).counted():
        back_up(root)
    for number in range(lines.count + 500, 0, -lines.count // amount(5, long=150)):
        before = saved(root)
        fill(log, 1)
        if (child := os.fork()) == 0:
            try:
                with Lines(number, disturb).counted():
                    back_up(root)
            finally:
                os._exit(0)
        os.waitpid(child, 0)
        assert saved(root) in (before, list(log))
        back_up(root)


def test_target_with_other_data_is_refused(root, log):
    back_up(root)
    log.close()
    shutil.move(root / "source", root / "moved")
    with open_log(root / "source") as new:
        fill(new, 40, "other")
    for source, target, reason in [
        ("moved", "backup", "another source"),
        ("source", "backup", "does not continue"),
        ("source", "moved", "other files"),
        ("source", "source/inside", "must not contain each other"),
        ("source/log-0", "new", "one partition"),
    ]:
        with pytest.raises(kstore.BackupError, match=reason):
            kstore.backup(root / source, root / target)
    with open_log(root / "backup") as restored:
        restored.append("only here")
    with pytest.raises(kstore.BackupError, match="written to"):
        back_up(root)


def test_transactions_are_refused_under_the_lock_of_kafka_but_not_in_a_store(root):
    with kstore.LogStore.open(root / "source") as store:
        store.create("__transaction_state")
        store.log("__transaction_state").append("state", key="id")
        assert back_up(root).partitions == 1
    with (root / "source" / ".lock").open("w") as file:
        assert try_lock(file.fileno(), EXCLUSIVE)
        with pytest.raises(kstore.BackupError, match="part of a transaction"):
            back_up(root)


@pytest.mark.slow
def test_directories_of_one_broker_become_one(root):
    with kstore.LogStore.open(root / "source") as store:
        store.create("orders", partitions=2)
        store.log("orders", 1).append("moved")
    (root / "second").mkdir()
    shutil.move(root / "source" / "orders-1", root / "second")
    shutil.copy(root / "source" / "meta.properties", root / "second")
    with pytest.raises(kstore.BackupError, match="orders-1 is not in"):
        back_up(root)
    kstore.backup([root / "source", root / "second"], root / "backup")
    with kstore.LogStore.open(root / "backup") as store:
        assert offsets(store.log("orders", 1)) == [0]


@pytest.mark.parametrize("loss", ["removed", "emptied"])
def test_lost_segment_of_a_compacted_log_is_refused(root, loss):
    with open_log(root / "source", segment_bytes=300, cleanup_policy="compact") as log:
        for number in range(20):
            log.append("value", key=str(max(number, 1)))
        log.compact()
        before, middle = list(log), sorted(Path(log.path).glob("*.log"))[2]
    back_up(root)
    written_ns = middle.stat().st_ctime_ns
    wait_for(lambda: middle.write_bytes(b"") or middle.stat().st_ctime_ns > written_ns)
    if loss == "removed":
        for file in middle.parent.glob(f"{middle.stem}.*"):
            file.unlink()
    with pytest.raises(kstore.BackupError, match="has lost records"):
        back_up(root)
    assert saved(root) == before


def test_merged_emptied_and_trimmed_segments_are_no_loss(root):
    random = Random(1)
    with open_log(root / "source", segment_bytes=300, cleanup_policy="compact,delete") as log:
        for _ in range(amount(12, long=200)):
            for _ in range(random.randrange(1, 4)):
                log.compact()
                keys = random.choice([1, 10, 1000])
                for _ in range(random.randrange(3, 12)):
                    log.append("value", key=str(random.randrange(keys)))
            log.delete_before(log.start_offset + random.randrange(3))
            back_up(root)
            assert saved(root) == list(log)


def test_each_file_keeps_its_rights_and_the_owner_may_write(root, log):
    log.queue(path=root / "source" / "jobs").close()
    log.close()
    modes = {"jobs": 0o660, f"log-0/{0:020}.log": 0o440, f"log-0/{10:020}.log": 0o600, "log-0": 0o550}
    for name, mode in modes.items():
        (root / "source" / name).chmod(mode)
    for _ in range(2):
        back_up(root)
        for name, mode in modes.items():
            assert (root / "backup" / name).stat().st_mode & 0o777 == mode | 0o200
    Path(log.path).chmod(0o700)


def test_topic_in_the_remote_storage_of_kafka_is_refused(root, monkeypatch):
    with kstore.LogStore.open(root / "source") as store:
        store.create("orders", preallocate=True, segment_bytes=1000)
        store.create(tiered.KAFKAS_TOPIC, preallocate=False)
    monkeypatch.setattr(tiered, "KEY", "preallocate")  # Only a broker can set the real key.
    with pytest.raises(kstore.BackupError, match=r"orders .* remote records"):
        back_up(root)


@pytest.mark.parametrize("kind", [CorruptIndexError, CorruptMetadataError])
def test_errors_of_the_engine_become_backup_errors(root, log, monkeypatch, kind):
    def fail(*_, **_options):
        raise kind("wrong checksum")

    monkeypatch.setattr(building.Indexing, "recover", fail)
    with pytest.raises(kstore.BackupError, match="wrong checksum"):
        back_up(root)


@pytest.mark.parametrize("name", ["cleaner", "log-start", "recovery-point"])
def test_damaged_checkpoint_is_refused_with_a_remedy(root, log, name):
    back_up(root)
    (file := root / "source" / f"{name}-offset-checkpoint").write_text("damaged")
    with pytest.raises(kstore.BackupError, match=f"{file.name}.*delete it"):
        back_up(root)
    file.unlink()
    back_up(root)


def test_run_that_would_fill_the_disk_of_the_source_copies_nothing(root, log, monkeypatch):
    disk = shutil.disk_usage(root)._replace(total=1_000_000, free=11_000)
    monkeypatch.setattr(shutil, "disk_usage", lambda _: disk)
    with pytest.raises(kstore.BackupError, match="free space"):
        back_up(root, on_progress=lambda *_: pytest.fail("it copies"))


def test_unchanged_segments_keep_no_descriptor(root, log):
    log.close()
    back_up(root)
    opened = set()
    back_up(root, on_progress=lambda *_: opened.update(map(os.path.realpath, Path("/proc/self/fd").iterdir())))
    assert [file for file in Path(log.path).glob("*.log") if str(file) in opened] == [last_segment(log)]


def test_segment_without_a_descriptor_is_found_until_it_is_unlinked(log, monkeypatch):
    with monkeypatch.context() as patch, pins.Pins((), {}) as held:
        patch.setattr(pins.resource, "getrlimit", lambda _: (0, 0))
        pin = held.pin(log.path)[0]
    log.close()
    deleted = Path(pin.path).rename(f"{pin.path}.deleted")
    Path(pin.path).touch()
    with pin.opened() as descriptor:
        assert os.read(descriptor, 1000) == deleted.read_bytes()
    deleted.unlink()
    with pytest.raises(kstore.BackupError, match="ulimit -n"), pin.opened():
        pass


@pytest.mark.parametrize("torn", [0, 30, 70])
def test_preallocated_space_is_not_copied(root, log, torn):
    log.append(bytes(200))
    before, size = list(log), back_up(root).copied_bytes
    with last_segment(log).open("ab") as file:
        file.write(((36).to_bytes(8) + first_segment(log).read_bytes()[8:])[:torn] + bytes(100_000))
        file.truncate(1 << 20)
    for _ in range(2):
        result = back_up(root)
        assert size <= result.copied_bytes + result.unchanged_bytes <= size + torn
    assert saved(root) == before


@pytest.mark.parametrize("position", [9, 10, 70])
def test_damage_before_preallocated_space_fails_the_run(root, log, position):
    flip(last_segment(log), position)
    os.truncate(last_segment(log), 100_000)
    with pytest.raises(kstore.BackupError, match="damaged"):
        back_up(root)
