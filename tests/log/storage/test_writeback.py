"""Even writeback: which pages it writes, in which steps, and that it hides no lost page from a flush."""

import errno
import random
import sys
import time
import weakref
from concurrent.futures import ThreadPoolExecutor, wait
from functools import partial
from pathlib import Path
from unittest.mock import Mock

import pytest

from kstore._native.storage.file_records import FileRecords
from kstore._native.storage.writeback import PIECE_BYTES
from kstore.log.storage import writeback as module
from kstore.log.storage.log_dir import LogDir
from kstore.log.storage.writeback import Writeback, count_steady_bytes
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


def test_short_steps_have_one_piece_under_a_light_load(log_dir, tmp_path):
    log_dir.writeback.has_short_steps = True
    with slow_disk() as disk:
        disk.goes_on.set()
        append(log_dir.writeback, file := new_file(tmp_path / "file"), 3 * PIECE_BYTES)
        settle(log_dir.writeback, file)
    assert max(len(positions) for _, positions in disk.written) == PIECE_BYTES


def test_short_steps_grow_with_the_load_and_do_not_keep_a_disk_congested(log_dir):
    writeback = log_dir.writeback
    assert writeback.max_step_bytes(0) > 1 << 30
    writeback.has_short_steps = True
    assert [writeback.max_step_bytes(megabytes << 20) >> 10 for megabytes in (0, 5, 50)] == [128, 128, 2048]
    writeback.is_congested = True
    assert writeback.max_step_bytes(0) > 1 << 30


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
    monkeypatch.setattr(module, "PERIOD_S", 0.01)
    for name in "ab":
        file = new_file(tmp_path / name)
        append(log_dir.writeback, file, PIECE_BYTES)
        wait_until(lambda: not log_dir.writeback.has_thread, timeout=WAIT_S, what="the thread ends")
        reference, file = weakref.ref(file), None
        assert reference() is None
    assert log_dir.writeback.removed_bytes == 2 * PIECE_BYTES


@pytest.mark.parametrize("lacks", ["call", "thread"])
def test_system_without_the_means_leaves_all_to_the_kernel(log_dir, tmp_path, monkeypatch, lacks):
    if lacks == "thread":
        monkeypatch.setattr(module, "Thread", Mock(side_effect=RuntimeError))
    file = new_file(tmp_path / "file")
    with slow_disk() as disk:
        disk.errno = errno.ENOSYS
        disk.goes_on.set()
        append(log_dir.writeback, file, 20 * PIECE_BYTES)
        settle(log_dir.writeback, file)
    file.flush()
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


@pytest.mark.parametrize("is_reopened", [False, True])
def test_flush_waits_for_the_running_step_and_gets_its_lost_page(log_dir, tmp_path, is_reopened):
    file = new_file(tmp_path / "file")
    with ThreadPoolExecutor() as threads, slow_disk() as disk:
        append(log_dir.writeback, file, PIECE_BYTES)
        assert disk.is_waiting.wait(WAIT_S)
        if is_reopened:
            file.release()
        flush, verdict = threads.submit(file.flush), threads.submit(log_dir.writeback.wait_for_errors)
        assert not wait([flush, verdict], 0.1).done
        disk.errno = errno.EIO
        disk.goes_on.set()
        assert flush.exception(WAIT_S).errno == errno.EIO
        assert log_dir.failure == f"writing back records: [Errno 5] Input/output error: '{file.path}'"
    with pytest.raises(OSError, match="Input/output"):
        file.flush()
    assert file.flushed_bytes == 0


def test_flush_does_not_wait_for_the_step_of_another_file(log_dir, tmp_path):
    hung, other = new_file(tmp_path / "hung"), new_file(tmp_path / "other")
    with slow_disk(hung.path) as disk:
        append(log_dir.writeback, other, PIECE_BYTES)
        settle(log_dir.writeback, other)
        append(log_dir.writeback, hung, PIECE_BYTES)
        assert disk.is_waiting.wait(WAIT_S)
        other.flush()
        assert pages(disk, hung) == []


def test_closed_file_keeps_its_descriptor_only_for_the_running_step(log_dir, tmp_path):
    running, queued = files = [new_file(tmp_path / name) for name in ("running", "queued")]
    links = [Path(f"/proc/self/fd/{file.fileno()}") for file in files]
    with slow_disk() as disk:
        append(log_dir.writeback, running, 4 * PIECE_BYTES)
        assert disk.is_waiting.wait(WAIT_S)
        append(log_dir.writeback, queued, 4 * PIECE_BYTES)
        for file in files:
            file.close()
        assert [str(link.resolve()) == file.path for link, file in zip(links, files, strict=True)] == [True, False]
        assert log_dir.writeback.backlog_bytes == 0
        disk.goes_on.set()
        wait_until(lambda: str(links[0].resolve()) != running.path, timeout=WAIT_S, what="the step closes the file")
    assert log_dir.failure is None


@pytest.mark.parametrize("ending", ["forget", "close"])
def test_wait_for_a_file_on_a_hung_disk_ends_with_its_pieces(log_dir, tmp_path, ending):
    writeback, file = log_dir.writeback, new_file(tmp_path / "file")
    with ThreadPoolExecutor() as threads, slow_disk() as disk:
        append(writeback, file, 20 * PIECE_BYTES)
        assert disk.is_waiting.wait(WAIT_S)
        writeback.wait_for(file, leave_bytes=20 * PIECE_BYTES)
        waits = [threads.submit(writeback.wait_for, file) for _ in range(3)]
        assert not wait(waits, 0.1).done
        writeback.forget(file) if ending == "forget" else writeback.close()
        assert not wait(waits, WAIT_S).not_done
        assert (writeback.backlog_bytes, writeback.is_congested) == (0, False)


def test_files_take_turns_and_an_awaited_one_gets_every_second_step(log_dir, tmp_path):
    writeback = log_dir.writeback
    *others, awaited = files = [new_file(tmp_path / str(number)) for number in range(5)]
    with ThreadPoolExecutor() as threads, slow_disk() as disk:
        for file in files:
            append(writeback, file, 64 * PIECE_BYTES)
        assert not wait([threads.submit(writeback.wait_for, awaited)], 0.2).done
        disk.goes_on.set()
        settle(writeback, awaited)
    paths = [path for path, _ in disk.written]
    assert paths[2:9:2] == 4 * [awaited.path]
    assert set(paths[1:9:2]) == {file.path for file in others}


def test_pieces_and_steps_run_no_python(log_dir, tmp_path, monkeypatch):
    monkeypatch.setattr(module, "PERIOD_S", WAIT_S)
    writeback, file, calls = log_dir.writeback, new_file(tmp_path / "file"), []
    file.append(bytes(21 * PIECE_BYTES))
    writeback.add(file, 0, PIECE_BYTES)
    settle(writeback, file)
    interval_s, end_s = sys.getswitchinterval(), time.monotonic() + 10
    sys.setswitchinterval(WAIT_S)  # this thread keeps the GIL
    sys.setprofile(lambda frame, event, _: event == "call" and calls.append(frame))
    try:
        writeback.add(file, PIECE_BYTES, file.size_in_bytes)
        while writeback.backlog_bytes and time.monotonic() < end_s:
            pass
        backlog_bytes = writeback.backlog_bytes
    finally:
        sys.setprofile(None)
        sys.setswitchinterval(interval_s)
    assert (backlog_bytes, calls) == (0, [])


def test_files_that_are_flushed_and_reopened_under_the_thread_leave_nothing(log_dir, tmp_path, monkeypatch):
    monkeypatch.setattr(module, "WAKE_BYTES", 1)
    monkeypatch.setattr(module, "KEPT_PART", 0)
    writeback = log_dir.writeback

    def use(seed):
        chance, file = random.Random(seed), new_file(tmp_path / str(seed))
        steps = [file.release, file.flush, partial(file.truncate_to, 0), partial(writeback.wait_for, file)]
        for _ in range(100):
            append(writeback, file, chance.randrange(2 * PIECE_BYTES))
            chance.choice(steps)()
        file.delete()

    with ThreadPoolExecutor() as threads:
        list(threads.map(use, range(4)))
    assert (writeback.backlog_bytes, log_dir.failure) == (0, None)
    links = Path("/proc/self/fd")
    wait_until(
        lambda: all(tmp_path not in link.resolve().parents for link in links.iterdir()),
        timeout=WAIT_S,
        what="all files are closed",
    )


@pytest.fixture
def fast_writeback(log_dir):
    """Keeps a quarter of its limit, which is 32 pieces. The measured speed lasts for a few steps."""
    for _ in range(8):
        log_dir.writeback.pace.on_step(1 << 20, 100_000)
    return log_dir.writeback


def test_fast_disk_keeps_a_burst_but_not_an_awaited_file(fast_writeback, tmp_path, monkeypatch):
    monkeypatch.setattr(module, "PERIOD_S", WAIT_S)
    kept, awaited = new_file(tmp_path / "kept"), new_file(tmp_path / "awaited")
    append(fast_writeback, kept, 30 * PIECE_BYTES)
    append(fast_writeback, awaited, PIECE_BYTES)
    settle(fast_writeback, awaited)
    time.sleep(0.05)
    assert fast_writeback.backlog_bytes == 30 * PIECE_BYTES
    append(fast_writeback, kept, 12 * PIECE_BYTES)
    wait_until(lambda: fast_writeback.backlog_bytes <= 32 * PIECE_BYTES, timeout=10, what="the excess is written")


def test_fast_disk_keeps_pieces_only_for_a_while(fast_writeback, tmp_path, monkeypatch):
    monkeypatch.setattr(module, "PERIOD_S", 0.01)
    file = new_file(tmp_path / "file")
    append(fast_writeback, file, 2 * PIECE_BYTES)
    wait_until(lambda: not fast_writeback.backlog_bytes, timeout=WAIT_S, what="the pieces are written")


def test_only_a_lasting_load_reduces_the_kept_backlog():
    assert count_steady_bytes([0, 1, 200, 400, 401]) == 5
    assert count_steady_bytes([0, 100, 200, 300, 400]) == 500
