"""A reader of another process's log is woken by inotify, and polls without it."""

import asyncio
import errno
import itertools
import os
import threading
from concurrent.futures import ThreadPoolExecutor

import pytest

import kstore
from kstore.embedded.readonly import changes
from kstore.log.storage import cached_file
from tests.embedded.logs import fill, open_log


def follow(log):
    return next(log.follow(1))


def follow_in_a_task(log):
    async def main():
        return await anext(kstore.AsyncReadonlyLog(log).follow(1))

    return asyncio.run(main())


def first_new_record(tmp_path, monkeypatch, read, pause_s, **options):
    """Appends a record after the reader has found none and has gone to sleep."""
    is_asleep = threading.Event()

    def pauses_s():
        is_asleep.set()
        yield from itertools.repeat(pause_s)

    for module in ("kstore.embedded.readonly.polling", "kstore.embedded.aio.waiting"):
        monkeypatch.setattr(f"{module}.pauses_s", pauses_s)
    with open_log(tmp_path, **options) as log, ThreadPoolExecutor(1) as threads:
        fill(log, 1)
        waiting = threads.submit(read, kstore.Log.open(tmp_path, readonly=True))
        assert is_asleep.wait(30)
        fill(log, 1)
        return waiting.result(30)


@pytest.mark.parametrize("read", [follow, follow_in_a_task])
@pytest.mark.parametrize("segment_bytes", [100, 10_000])
@pytest.mark.linux
def test_append_wakes_a_reader_that_does_not_poll(tmp_path, monkeypatch, read, segment_bytes):
    assert first_new_record(tmp_path, monkeypatch, read, 60, segment_bytes=segment_bytes).offset == 1


@pytest.mark.parametrize("read", [follow, follow_in_a_task])
def test_reader_polls_if_inotify_is_refused(tmp_path, monkeypatch, read):
    def refuse(*_):
        raise OSError(errno.ENOSPC, "no more watches")

    monkeypatch.setattr(changes, "watch_once", refuse)
    assert first_new_record(tmp_path, monkeypatch, read, 0.001).offset == 1


@pytest.mark.filterwarnings("ignore:.*fork.*:DeprecationWarning")
@pytest.mark.linux
def test_forked_child_is_woken_too(tmp_path):
    def is_woken(name):
        woken = threading.Event()
        with changes.changes.waking(str(tmp_path), woken.set):
            (tmp_path / name).touch()
            return woken.wait(30)

    assert is_woken("parent")
    if (child := os.fork()) == 0:
        os._exit(0 if is_woken("child") else 1)
    assert os.waitpid(child, 0)[1] == 0


def test_content_is_cached_only_after_the_file_has_settled(tmp_path, monkeypatch):
    path, loads = tmp_path / "file", []
    path.write_text("old")
    cached = cached_file.CachedFile(str(path), lambda: loads.append(1) or path.read_text())
    for step_ns, expected_loads in ((10**18, 5), (-(10**18), 7)):
        monkeypatch.setattr(cached_file, "STEP_NS", step_ns)
        monkeypatch.setattr(cached_file, "COARSE_STEP_NS", step_ns)
        assert ({cached.get() for _ in range(5)}, len(loads)) == ({"old"}, expected_loads)
    path.write_text("longer")
    assert cached.get() == "longer"
