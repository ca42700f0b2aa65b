"""A thread that shares an fsync waits only for the one that covers its records."""

import threading
from concurrent.futures import ThreadPoolExecutor

import kstore
from kstore.embedded.host import LocalHost
from kstore.log.partition.flush_job import FlushJob


def test_flush_returns_while_the_next_fsync_runs(tmp_path, monkeypatch):
    first_began, is_waiting, second_began, has_returned = (threading.Event() for _ in range(4))
    fsyncs = iter([(first_began, is_waiting), (second_began, has_returned)])
    run, wait_without_lock = FlushJob.run, LocalHost.wait_without_lock

    def run_slowly(job):
        began, may_end = next(fsyncs)
        began.set()
        assert may_end.wait(30)
        run(job)

    def wake_late(host, condition):
        is_waiting.set()
        assert second_began.wait(30)
        return wait_without_lock(host, condition)

    def write():
        for value in (b"1", b"2"):
            log.append(value)
            log.flush()

    with kstore.Log.open(tmp_path, background=False) as log:
        log.append(b"0")
        log.flush()
        with monkeypatch.context() as patch, ThreadPoolExecutor(1) as pool:
            patch.setattr(FlushJob, "run", run_slowly)
            patch.setattr(LocalHost, "wait_without_lock", wake_late)
            writer = pool.submit(write)
            assert first_began.wait(30)
            log.flush()
            assert log.flushed_offset == 2
            has_returned.set()
            writer.result()
        assert log.flushed_offset == 3
