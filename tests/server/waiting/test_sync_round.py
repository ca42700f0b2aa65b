"""A round of syncs runs each job once, and completes it only afterwards."""

from threading import Lock
from types import SimpleNamespace

import pytest

from kstore.server.waiting import sync_round
from kstore.server.waiting.sync_round import THREADS, SyncRound


class Job:
    def __init__(self, has_grown):
        self.segment, self.position, self.records, self.runs = SimpleNamespace(size=int(has_grown)), 0, [], 0
        self.names, self.epochs, self.durability = [], None, SimpleNamespace(lock=Lock())


class Surroundings:
    """The flusher and the threads. `failing` raises when it is run."""

    def __init__(self, failing=None):
        self.work, self.completed, self.pieces, self.ends, self.failing = [], {}, 0, 0, failing

    def submit(self, work, *, is_urgent):
        assert is_urgent
        self.work.append(work)

    def run_measured(self, job):
        if job is self.failing:
            raise MemoryError
        job.runs += 1

    def on_flushed(self, jobs, failure):
        for _, job in jobs:
            assert job not in self.completed
            self.completed[job] = type(failure) if failure else job.runs

    def on_done(self):
        self.ends += 1

    def run(self, jobs):
        SyncRound(self, self, list(enumerate(jobs)), self.on_done).start()
        while self.work:
            assert not self.ends
            work, failure, self.pieces = self.work.pop(0), None, self.pieces + 1
            try:
                work.run()
            except MemoryError as error:
                failure = error
            work.on_done(failure)
        assert self.ends == 1


@pytest.fixture(autouse=True)
def endless_patience(monkeypatch):
    monkeypatch.setattr(sync_round, "SERIAL_NS", 10**15)


def test_log_that_another_flush_holds_or_that_has_a_snapshot_holds_no_other():
    quick, held, with_snapshot = jobs = [Job(has_grown=False) for _ in range(3)]
    held.durability.lock.acquire()
    with_snapshot.names = ["00000000000000000007.snapshot"]
    (surroundings := Surroundings()).run(jobs)
    assert (next(iter(surroundings.completed)), surroundings.pieces) == (quick, 3)


def test_slow_syncs_are_spread_over_threads(monkeypatch):
    monkeypatch.setattr(sync_round, "SERIAL_NS", -1)
    (surroundings := Surroundings()).run([Job(has_grown=False) for _ in range(5)])
    assert surroundings.pieces == 5


@pytest.mark.parametrize(("grown", "pieces"), [(0, 1), (3, 4), (40, 1 + THREADS)])
def test_segments_that_have_grown_are_synced_in_further_threads(grown, pieces):
    jobs, surroundings = [Job(has_grown=number < grown) for number in range(40)], Surroundings()
    surroundings.run(jobs)
    assert (surroundings.completed, surroundings.pieces) == (dict.fromkeys(jobs, 1), pieces)


@pytest.mark.parametrize("failing", range(6))
def test_failure_of_a_thread_lets_no_job_succeed_that_has_not_run(failing):
    jobs = [Job(has_grown=number % 2) for number in range(6)]
    (surroundings := Surroundings(jobs[failing])).run(jobs)
    assert surroundings.completed[jobs[failing]] is MemoryError
    assert {surroundings.completed[job] for job in jobs} <= {1, MemoryError}
