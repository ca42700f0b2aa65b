"""Even writeback: which pages it writes, in which steps, and that it hides no lost page from a flush."""

import errno
import threading
import weakref
from concurrent.futures import ThreadPoolExecutor
from unittest.mock import Mock

import pytest

from kstore._native.log.fields import PIECE_BYTES
from kstore._native.storage.file_records import FileRecords
from kstore._native.storage.writeback import write_back
from kstore.log.storage import writeback as module
from kstore.log.storage.log_dir import LogDir
from kstore.log.storage.writeback import StepSize, Writeback
from tests.chaos.disk import fill, small_disk, why_no_ext4
from tests.fix_writeback import WAIT_S, slow_disk
from tests.judge.java import wait_until


@pytest.fixture
def log_dir(tmp_path):
    made = LogDir(str(tmp_path))
    made.writeback = Writeback(lambda: 0, made.fail)
    yield made
    made.writeback.close()


def new_file(path):
    return FileRecords(path, writable=True, create=True)


def append(writeback, file, size):
    writeback.add(file, file.append(b"x" * size), file.size_in_bytes)


def settle(writeback, *files):
    for file in files:
        writeback.wait_for(file)
    writeback.wait_for_errors()


def pages(disk, file):
    return [page for path, positions in disk.written if path == file.path for page in positions[::4096]]


def test_each_complete_piece_is_written_once_and_the_last_page_is_not(log_dir, tmp_path):
    files = [new_file(tmp_path / str(number)) for number in range(3)]
    with slow_disk() as disk:
        disk.goes_on.set()
        for size in (100, PIECE_BYTES - 101, 1, 5 * PIECE_BYTES, 7000, PIECE_BYTES):
            for file in files:
                append(log_dir.writeback, file, size)
        settle(log_dir.writeback, *files)
    assert [pages(disk, file) for file in files] == 3 * [list(range(0, 7 * PIECE_BYTES, 4096))]
    assert log_dir.writeback.backlog_bytes == 0


def test_flushed_closed_and_truncated_files_leave_no_backlog(log_dir, tmp_path):
    writeback = log_dir.writeback
    first, flushed, closed, cut = files = [new_file(tmp_path / str(number)) for number in range(4)]
    with slow_disk() as disk:
        append(writeback, first, PIECE_BYTES)
        assert disk.is_waiting.wait(WAIT_S)
        for file in files[1:]:
            append(writeback, file, 8 * PIECE_BYTES)
        assert writeback.is_congested
        flushed.flush()
        closed.close()
        cut.flush()
        cut.truncate_to(0)
        append(writeback, cut, PIECE_BYTES)
        disk.goes_on.set()
        settle(writeback, *files)
    assert [pages(disk, file) for file in files[1:]] == [[], [], list(range(0, PIECE_BYTES, 4096))]
    assert (writeback.backlog_bytes, writeback.is_congested) == (0, False)


def test_idle_writeback_keeps_no_file_and_no_thread(log_dir, tmp_path, monkeypatch):
    monkeypatch.setattr(module, "PAUSE_S", 0.01)
    for name in "ab":
        file = new_file(tmp_path / name)
        append(log_dir.writeback, file, PIECE_BYTES)
        reference, file = weakref.ref(file), None
        wait_until(lambda: not log_dir.writeback._has_thread, timeout=WAIT_S, what="the thread ends")
        assert reference() is None


@pytest.mark.parametrize("lacks", ["call", "thread"])
def test_system_without_the_means_leaves_all_to_the_kernel(log_dir, tmp_path, monkeypatch, lacks):
    if lacks == "call":
        monkeypatch.setattr(module, "write_back", Mock(side_effect=NotImplementedError))
    else:
        monkeypatch.setattr(module, "Thread", Mock(side_effect=RuntimeError))
    file = new_file(tmp_path / "file")
    append(log_dir.writeback, file, 20 * PIECE_BYTES)
    settle(log_dir.writeback, file)
    assert (log_dir.writeback.backlog_bytes, log_dir.failure) == (0, None)


@pytest.mark.slow
def test_lost_page_takes_the_directory_offline_and_fails_the_flush(log_dir, tmp_path):
    if why_not := why_no_ext4():
        pytest.skip(why_not)
    # The writes of the inner disk fail while the outer one is full.
    with small_disk(tmp_path / "outer", 16) as outer, small_disk(outer / "inner", 64, "ext4") as inner:
        file = new_file(inner / "file")
        file.flush()
        fill(outer / "filler")
        append(log_dir.writeback, file, PIECE_BYTES)
        settle(log_dir.writeback, file)
        (outer / "filler").unlink()
        assert log_dir.failure.startswith("writing back records")
        for _ in range(2):
            with pytest.raises(OSError, match="file") as raised:
                file.flush()
            assert raised.value.errno in (errno.EIO, errno.ENOSPC, errno.EROFS)
        file.close()


def test_flush_waits_for_the_verdict_of_a_running_step(tmp_path):
    file, lock = new_file(tmp_path / "file"), threading.Lock()
    file.append(bytes(PIECE_BYTES))
    with ThreadPoolExecutor() as threads, lock:
        write_back([(file, range(PIECE_BYTES))], lock)
        flush = threads.submit(file.flush)
        with pytest.raises(TimeoutError):
            flush.result(0.1)
    assert file.flushed_bytes == PIECE_BYTES


@pytest.mark.parametrize(("latency_ms", "mb_per_s"), [(0.05, 3000), (0.7, 125), (1.5, 1000), (12, 150), (5, 60)])
def test_steps_are_short_and_keep_any_disk_busy(latency_ms, mb_per_s):
    sizes, steps = StepSize(), []
    for _ in range(200):
        size = sizes.next_bytes
        steps.append((size, latency_ms + size / mb_per_s / 1000))
        sizes.on_step(size, int(steps[-1][1] * 1e6))
    written, durations_ms = zip(*steps[100:], strict=True)
    assert sum(written) / sum(durations_ms) / 1000 > 0.85 * mb_per_s
    assert max(durations_ms) < 10 + 8 * latency_ms
