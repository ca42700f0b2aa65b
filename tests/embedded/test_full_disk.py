"""Each kind of log is closed or killed on a real file system that is full, and is opened again there."""

import errno
import resource
import shutil
import signal
import subprocess
import sys
from contextlib import contextmanager, suppress
from types import SimpleNamespace

import pytest

import kstore
from kstore.log.partition import flush, leader_epoch
from kstore.log.segment import batch_walk
from kstore.log.storage.log_dir import LogDir
from tests.chaos.disk import REAL_FILE_SYSTEMS, fill, small_disk, why_no_small_disk
from tests.embedded.logs import in_a_child, open_log, wait_for

pytestmark = pytest.mark.full

OPTIONS = {"flush_messages": 1, "segment_bytes": 1024 * 1024}
WRITER = f"""
import contextlib, os, sys, kstore
path, kind, end, count = sys.argv[1:]
if kind in ("store", "broker"):
    owner = (kstore.LogStore.open if kind == "store" else kstore.Broker)(path)
    owner.create("users", **{OPTIONS})
    log = owner.log("users")
else:
    log = owner = kstore.Log.open(path, shared=kind == "shared", **{OPTIONS})
log.cursor("reader")
with contextlib.suppress(kstore.KafkaStorageError):
    for _ in range(int(count)):
        last = log.append(bytes(50_000), key="ann")
print(last, flush=True)
sys.stdin.read()
if end == "close":
    owner.close()
os._exit(0)
"""


@contextmanager
def opened(path, kind):
    if kind in ("store", "broker"):
        with (kstore.LogStore.open if kind == "store" else kstore.Broker)(path) as owner:
            yield owner, owner.log("users")
    else:
        with kstore.Log.open(path, shared=kind == "shared", **OPTIONS) as log:
            yield log, log


@pytest.mark.linux
@pytest.mark.parametrize("file_system", REAL_FILE_SYSTEMS)
@pytest.mark.parametrize("end", ["close", pytest.param("kill", marks=pytest.mark.extended)])
@pytest.mark.parametrize("kind", ["single", "shared", "store", "broker"])
def test_restart_shows_all_records_and_can_free_space(tmp_path, caplog, file_system, kind, end):
    caplog.set_level("CRITICAL", "kstore")  # A captured error keeps files open.
    with small_disk(tmp_path / "disk", 16, file_system) as disk:
        (filler := disk / "filler").touch()
        command = [sys.executable, "-c", WRITER, disk / "data", kind, end, "1000000"]
        with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as writer:
            last = int(writer.stdout.readline())
            fill(filler)
        assert writer.returncode == 0
        for _ in range(3):
            fill(filler)
            with opened(disk / "data", kind) as (_, log):
                assert log.table().latest("ann").offset >= last
                assert sum(1 for _ in log) == log.end_offset
                list(cursor := log.cursor("reader"))
                cursor.commit(flush=True)
        fill(filler)
        with opened(disk / "data", kind) as (owner, log):
            if owner is log:
                log.delete_before(log.end_offset)
            else:
                owner.delete("users")
            wait_for(lambda: owner.tend() or shutil.disk_usage(disk).free > 2_000_000)


@pytest.mark.linux
@pytest.mark.parametrize("file_system", REAL_FILE_SYSTEMS)
@pytest.mark.parametrize("kind", ["single", "shared", "store"])
def test_refused_append_after_a_crash_stores_no_record(tmp_path, caplog, file_system, kind):
    """The last block of the segment has room for the record, but the disk may have none for the new leader epoch."""
    caplog.set_level("CRITICAL", "kstore")
    with small_disk(tmp_path / "disk", 16, file_system) as disk:
        subprocess.run([sys.executable, "-c", WRITER, disk / "data", kind, "kill", "1"], input=b"", check=True)
        with opened(disk / "data", kind) as (_, log):
            fill(filler := disk / "filler")
            acknowledged = 1
            for _ in range(3):
                with suppress(kstore.KafkaStorageError):
                    log.append("while it is full")
                    acknowledged += 1
            filler.unlink()
            wait_for(lambda: has_appended(log))
            assert log.end_offset == acknowledged + 1


def has_appended(log):
    with suppress(kstore.KafkaStorageError):
        log.append("afterwards")
        return True
    return False


@pytest.mark.parametrize("kind", ["single", "store"])
def test_append_whose_leader_epoch_finds_no_space_stores_no_record(tmp_path, monkeypatch, kind):
    def refuse(_write):
        raise OSError(errno.ENOSPC, "No space left on device")

    subprocess.run([sys.executable, "-c", WRITER, tmp_path / "data", kind, "kill", "1"], input=b"", check=True)
    with opened(tmp_path / "data", kind) as (_, log):
        with monkeypatch.context() as patch:
            patch.setattr(flush, "FileSystemSize", lambda _path: SimpleNamespace(available=0))
            patch.setattr(leader_epoch.EpochWrite, "run", refuse)
            for _ in range(2):
                with pytest.raises(kstore.KafkaStorageError, match="No space"):
                    log.append("while it is full")
        wait_for(lambda: has_appended(log))
        assert log.end_offset == 2


@contextmanager
def files_limited_to(size):
    """For a forked child. Writes beyond the size fail with EFBIG."""
    signal.signal(signal.SIGXFSZ, signal.SIG_IGN)
    usual = resource.getrlimit(resource.RLIMIT_FSIZE)
    resource.setrlimit(resource.RLIMIT_FSIZE, (size, usual[1]))
    try:
        yield
    finally:
        resource.setrlimit(resource.RLIMIT_FSIZE, usual)


def test_interrupt_during_the_report_of_a_refused_write_leaves_the_log_usable(tmp_path, monkeypatch):
    def interrupt(*_):
        raise KeyboardInterrupt

    def append_twice():
        with open_log(tmp_path) as log:
            log.append("first")
            with files_limited_to(1000), pytest.raises(KeyboardInterrupt):
                log.append(bytes(2000))
            log.append("second")
            return {"values": [record.value.decode() for record in log]}

    monkeypatch.setattr(LogDir, "io_error", interrupt)
    assert in_a_child(append_twice) == {"values": ["first", "second"]}


@pytest.mark.parametrize("size_left", [0, 19, 100])
def test_reader_takes_an_append_that_is_cut_off_under_it_for_no_batch(size_left):
    content = bytes(size_left)
    records = SimpleNamespace(size_in_bytes=900_000, read=lambda position, size: content[position : position + size])
    assert not batch_walk.is_large_batch(records, 0, 900_000)
    assert not batch_walk.read_old_message(records, 0, 0, 1000, 1).crc_valid


@pytest.mark.extended
@pytest.mark.parametrize(
    "call",
    [
        lambda log, disk: log.queue("new"),
        lambda log, disk: log.cursor("new").reset(1),
        lambda log, disk: kstore.Log.open(disk / "new", shared=True),
        lambda log, disk: kstore.forward(log, "central", "127.0.0.1:1", timeout_s=1),
    ],
    ids=["queue", "cursor", "shared log", "forwarder"],
)
def test_new_file_on_a_full_disk_raises_an_error_of_kstore(tmp_path, call):
    if reason := why_no_small_disk():
        pytest.skip(reason)
    with small_disk(tmp_path / "disk", 4, "tmpfs") as disk, open_log(disk / "log") as log:
        log.append("first")
        fill(disk / "filler")
        with pytest.raises(kstore.KafkaStorageError, match="No space left"):
            call(log, disk)
