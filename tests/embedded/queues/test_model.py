"""A queue against a model, with the operator's commands and with members of a shared log that have other options."""

import random
from contextlib import ExitStack, suppress
from datetime import timedelta
from itertools import count

import pytest

import kstore
from kstore.errors import InvalidRecordError
from tests.cli.run import Kstore
from tests.embedded.logs import quick_directory
from tests.embedded.queues.jobs import drain
from tests.marks import amount

DAY = timedelta(days=1)
# NEW and SCHEDULED jobs were never delivered.
NEW, SCHEDULED, RETURNED, RETRYING, RUNNING, FAILED = "new", "scheduled", "returned", "retrying", "running", "failed"
SELECTIONS = {"--failed": {FAILED}, "--delayed": {SCHEDULED, RETRYING}, "--waiting": {NEW, RETURNED}}
SCRIPT_OPTIONS = [{}, {"flush_messages": 1}, {"retention_bytes": 1, "segment_bytes": 500}, {"delete_finished": "jobs"}]


class Model(ExitStack):
    """`states` has the unfinished and the failed jobs. Each step checks its own result."""

    def __init__(self, path, seed, command):
        super().__init__()
        self.path, self.chance, self.command, self.keys = path, random.Random(seed), command, count()
        self.is_compacted = seed % 2 == 1
        self.log = self.enter_context(self.open(cleanup_policy="compact" if self.is_compacted else "delete"))
        self.workers = [self.new_worker() for _ in range(3)]
        self.states, self.first_states, self.held = {}, {}, {}
        # The queue has seen the records below this offset.
        self.seen_offset = 0

    def open(self, **options):
        return kstore.Log.open(self.path, shared=True, background=False, **options)

    def new_worker(self):
        options = self.chance.choice([{}, {"flush": True}, {"lock_s": DAY}, {"max_unfinished": 5000}])
        return self.enter_context(self.log.queue("jobs", max_deliveries=self.chance.randint(500, 1000), **options))

    def among(self, *states):
        return sorted(offset for offset, state in self.states.items() if state in states)

    def run(self, verb, *arguments):
        return self.command("log", verb, self.path, "jobs", *arguments, "--execute")

    # --- programs ---

    def append(self, log=None, *, has_key=True):
        state, key = self.chance.choice([NEW, NEW, NEW, SCHEDULED]), str(next(self.keys)) if has_key else None
        offset = (log or self.log).append("job", key=key, not_before=DAY if state == SCHEDULED else None)
        self.states[offset] = self.first_states[offset] = state

    def run_script(self):
        with self.open(**self.chance.choice(SCRIPT_OPTIONS)) as script, suppress(InvalidRecordError):
            self.append(script, has_key=self.chance.random() < 0.5)
        self.log.compact() if self.is_compacted else self.log.tend()

    def take(self):
        job = (worker := self.chance.choice(self.workers)).take(timeout_s=0)
        assert (job and job.offset) == min(self.among(NEW, RETURNED), default=None)
        self.seen_offset = max(self.seen_offset, self.log.end_offset if job is None else job.offset + 1)
        if job is not None:
            self.states[job.offset], self.held[job.offset] = RUNNING, (job, worker)

    def end_job(self):
        if self.held:
            job, _ = self.held.pop(self.chance.choice(sorted(self.held)))
            ends = {
                None: job.accept,
                RETURNED: job.release,
                RETRYING: lambda: job.release(delay_s=DAY),
                FAILED: job.reject,
            }
            self.states[job.offset] = state = self.chance.choice([None, *ends])
            ends[state]()

    def restart_worker(self):
        (worker := self.workers.pop(0)).close()
        self.workers.append(self.new_worker())
        for offset in [offset for offset, (_, holder) in self.held.items() if holder is worker]:
            self.states[offset] = RETURNED
            del self.held[offset]
        # A `take` releases the jobs of ended workers only ten times a second, unless it finds no other job.
        self.workers[-1]._file.run(self.workers[-1]._dispenser._sweep, self.log._source.clock().now_ms())

    def delete(self):
        self.log.delete_before(self.workers[0].offset)

    # --- the operator ---

    def retry(self):
        flag, state = self.chance.choice([("--failed", FAILED), ("--delayed", RETRYING)])
        assert self.run("retry", flag).status == 0
        self.states |= dict.fromkeys(self.among(state), RETURNED)

    def discard_one(self):
        offset = self.chance.randint(self.log.start_offset, self.log.end_offset)
        is_possible = self.states.get(offset) not in (None, RUNNING)
        assert self.run("discard", offset).status == (0 if is_possible else 1)
        self.states[offset] = None if is_possible else self.states.get(offset)
        self.seen_offset = max(self.seen_offset, offset + 1 if is_possible else 0)

    def discard_all(self):
        flag = self.chance.choice(sorted(SELECTIONS))
        listed = self.command("log", "queues", self.path, flag, "--json").rows
        assert [row["offset"] for row in listed] == self.among(*SELECTIONS[flag])
        assert self.run("discard", flag).status == 0
        self.states |= dict.fromkeys(row["offset"] for row in listed)
        self.seen_offset = max([self.seen_offset, *(row["offset"] + 1 for row in listed)])

    def reset(self):
        offset = self.chance.randint(self.log.start_offset, self.log.end_offset)
        for _ in range(self.chance.randint(1, 2)):
            assert self.run("reset", "--to", offset).status == 0
        skipped = self.among(NEW) + [each for each in self.among(SCHEDULED) if each >= self.seen_offset]
        self.states |= {each: None for each in skipped if each < offset}
        self.seen_offset = max([offset, *(each + 1 for each in self.held)])
        self.states |= {at: state for at, state in self.first_states.items() if at >= offset and at not in self.held}

    def check(self):
        counts = [len(self.among(*each)) for each in ((NEW, RETURNED), (RUNNING,), (SCHEDULED, RETRYING), (FAILED,))]
        assert list(self.workers[0].counts()[:4]) == counts


STEPS = {
    Model.append: 10,
    Model.take: 10,
    Model.end_job: 6,
    Model.run_script: 1,
    Model.restart_worker: 1,
    Model.delete: 0.5,
    Model.retry: 1,
    Model.discard_one: 2,
    Model.discard_all: 1,
    Model.reset: 2,
}


@pytest.mark.parametrize("seed", range(amount(2, long=60)))
def test_queue_follows_the_model(capfd, seed):
    with quick_directory() as path, Model(path, seed, Kstore(capfd)) as model:
        for step in model.chance.choices(list(STEPS), list(STEPS.values()), k=200):
            step(model)
            model.check()
        assert drain(model.workers[0]) == model.among(NEW, RETURNED)
        for job, _ in model.held.values():
            job.accept()
