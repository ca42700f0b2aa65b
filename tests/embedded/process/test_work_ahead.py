"""Results come in order, whether threads help or not."""

import subprocess
import sys
import threading
from functools import partial
from itertools import count, islice

import pytest

from kstore.embedded.process import work_ahead
from kstore.embedded.process.work_ahead import JOBS_PER_CORE, Job, WorkAhead


def results_of(work, items, cores=2, is_parallel=True):
    return WorkAhead("ahead", cores).results(Job(partial(work, item), is_parallel=is_parallel) for item in items)


@pytest.mark.parametrize("cores", [1, 2, 4])
def test_each_job_runs_once_and_results_keep_their_order(cores):
    done = []
    assert list(results_of(lambda item: done.append(item) or item, range(500), cores)) == list(range(500))
    assert sorted(done) == list(range(500))


def test_reader_and_thread_work_at_the_same_time():
    both = threading.Barrier(2, timeout=30)
    assert sorted(results_of(lambda _: both.wait(), range(2))) == [0, 1]


@pytest.mark.parametrize(("jobs", "cores", "is_parallel"), [(1, 2, True), (9, 1, True), (9, 2, False)])
def test_no_thread_starts_if_it_cannot_help(monkeypatch, jobs, cores, is_parallel):
    monkeypatch.delattr(work_ahead, "start_thread")
    assert list(results_of(abs, range(jobs), cores, is_parallel)) == list(range(jobs))


def test_reader_does_all_jobs_if_the_system_refuses_threads(monkeypatch):
    def refuse(_):
        raise RuntimeError("can't start new thread")

    monkeypatch.setattr(threading.Thread, "start", refuse)
    assert list(results_of(abs, range(9))) == list(range(9))


@pytest.mark.parametrize("place", ["work", "jobs"])
def test_error_comes_after_the_earlier_results(place):
    texts = "123x5"
    results = results_of(int, texts) if place == "work" else results_of(abs, map(int, texts))
    assert list(islice(results, 3)) == [1, 2, 3]
    with pytest.raises(ValueError, match="'x'"):
        next(results)


def test_paused_reader_keeps_no_thread_and_few_results():
    items = count()
    results = results_of(abs, items)
    assert next(results) == 0
    for thread in threading.enumerate():
        if thread.name == "ahead":
            thread.join(30)
            assert not thread.is_alive()
    assert next(items) <= 2 * JOBS_PER_CORE + 1


def test_forked_child_repeats_the_job_of_a_thread():
    program = """if True:
        import os, threading
        from kstore.embedded.process.work_ahead import Job, WorkAhead
        begun, children = threading.Event(), []
        def work():
            if threading.current_thread().name == "ahead" and not children:
                begun.set()
                threading.Event().wait()
            return 7
        def jobs():
            yield from (Job(work, is_parallel=True) for _ in range(2))
            begun.wait()
            children.append(os.fork())
            if children[0]:
                os._exit(os.waitstatus_to_exitcode(os.wait()[1]))
        assert list(WorkAhead("ahead", 2).results(jobs())) == [7, 7]
    """
    subprocess.run([sys.executable, "-c", program], check=True, timeout=60)
