"""A queue after kills, power cuts, damage and interrupts. Jobs may return, and none is skipped."""

import os
import random
import signal
import subprocess
import sys
from collections import Counter
from contextlib import suppress
from itertools import product
from pathlib import Path

import pytest

import kstore
from kstore.embedded.queues import queue_file, stored_queue
from tests.embedded.host_program import Lines
from tests.embedded.logs import fill, flip, open_log
from tests.embedded.queues.jobs import drain, failures
from tests.marks import slow

SECTOR = 512
WORKER = """
import os, sys, kstore
from kstore.embedded.queues import stored_queue
stored_queue.SMALLEST_BYTES = 2048
log = kstore.Log.open(sys.argv[1], readonly=True)
for job in log.queue(path=log.path + "/jobs.queue", max_deliveries=int(sys.argv[2])).follow():
    with job:
        if job.value == b"poison":
            if os.fork() == 0:
                os.write(1, b"forked\\n")
                sys.stdin.read()
            os.kill(os.getpid(), 9)
        os.write(1, b"did %d\\n" % job.offset)
    os.write(1, b"accepted %d\\n" % job.offset)
"""


@pytest.fixture
def log(monkeypatch):
    """In memory and with a small file, because the file is replaced thousands of times."""
    monkeypatch.setattr(stored_queue, "SMALLEST_BYTES", 2048)
    with open_log(":memory:") as log:
        yield log


def start_worker(log, max_deliveries):
    command = [sys.executable, "-c", WORKER, log.path, str(max_deliveries)]
    return subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)


def test_job_that_kills_its_worker_is_counted_also_if_a_forked_child_lives_on(log):
    log.extend(["poison", "good"])
    with start_worker(log, 1) as worker:
        assert (worker.stdout.readline(), worker.wait()) == ("forked\n", -9)
        queue = log.queue("jobs", max_deliveries=1)
        assert (drain(queue), failures(queue)) == ([1], [(0, 1, False)])


def test_killed_workers_lose_no_job_and_repeat_only_the_one_they_had(log):
    lines, chance, rounds = [], random.Random(1), 3
    for _ in range(rounds):
        log.extend([b""] * 8000)  # A full pipe stops a worker before it has taken all.
        with start_worker(log, 100) as first, start_worker(log, 100) as second:
            for _, worker in product(range(chance.randrange(1, 200)), (first, second)):
                lines.append(worker.stdout.readline())
            for worker in (first, second):
                worker.kill()
                lines += worker.stdout
    did, accepted = ([int(line.split()[1]) for line in lines if line.startswith(word)] for word in ("did", "accepted"))
    rest = drain(log.queue("jobs", max_deliveries=100))
    assert {*did, *rest} == set(range(log.end_offset))
    assert max(Counter(accepted + rest).values()) == 1
    assert len(did + rest) <= log.end_offset + 2 * rounds


def work_at_random(queue, chance, steps, held, accepted):
    for _ in range(steps):
        if len(held) < chance.randint(1, 4):
            held.append(queue.take())
            continue
        job, action = held.pop(chance.randrange(len(held))), chance.choice(["accept", "accept", "release", "reject"])
        getattr(job, action)()
        if action == "accept":
            accepted.add(job.offset)


def open_jobs(log):
    with log.queue("jobs") as queue:
        return {*drain(queue), *(job.offset for job in queue.failed())}


@pytest.mark.parametrize("seed", range(8))
def test_power_cut_keeps_synced_acceptances_and_skips_no_job(log, seed, monkeypatch):
    """Each sector has the content of the last fsync, or the newest."""
    fill(log, 60)
    chance, held, accepted, flushes = random.Random(seed), [], set(), seed % 2 == 0
    file, synced = Path(log.path, "jobs.queue"), []
    for name in ("sync_entries", "_replace"):
        real = getattr(queue_file.QueueFile, name)
        monkeypatch.setattr(
            queue_file.QueueFile, name, lambda *given, real=real: (real(*given), synced.append(file.read_bytes()))[0]
        )
    with log.queue("jobs", flush=flushes) as queue:
        work_at_random(queue, chance, chance.randint(20, 80), held, accepted)
    versions = (synced[-1], file.read_bytes())
    for choice in product(versions, repeat=5):
        file.write_bytes(b"".join(each[i * SECTOR : (i + 1) * SECTOR] for i, each in enumerate(choice)))
        found = open_jobs(log)
        assert found | accepted == set(range(60))
        assert not (flushes and found & accepted)


def test_damage_is_logged_and_skips_no_job(log, caplog):
    fill(log, 40)
    with log.queue("jobs") as queue:
        work_at_random(queue, random.Random(1), 50, [], accepted := set())
    file = Path(queue.path)
    content = file.read_bytes()
    for position in range(content.index(b"\n") + 5, len(content), 23):
        caplog.clear()
        file.write_bytes(content)
        flip(file, position)
        assert open_jobs(log) | accepted == set(range(40))
        assert "damaged entry" in caplog.text
        file.write_bytes(content[:position])
        assert open_jobs(log) | accepted == set(range(40))


@pytest.mark.parametrize("tail", [b"\1" + bytes(99), bytes(99) + b"\1", b"\xff" * 100], ids=["first", "last", "all"])
def test_other_bytes_than_zeros_after_the_entries_are_logged_as_damage(log, caplog, tail):
    fill(log, 3)
    with log.queue("jobs") as queue:
        queue.take().accept()
        end = queue._file.position
    file = Path(queue.path)
    file.write_bytes(file.read_bytes()[:end] + tail)
    assert open_jobs(log) == {1, 2}
    assert "damaged entry" in caplog.text


def test_truncation_below_the_last_snapshot_repeats_few_jobs(log):
    fill(log, 1000)
    drain(queue := log.queue("jobs"))
    log.truncate_to(960)
    with pytest.raises(kstore.QueueError, match=r"reset\((8\d|9[0-6])\d\)"):
        queue.take()


def test_queue_goes_on_without_room_for_a_new_snapshot(log, monkeypatch):
    fill(log, 50)
    queue = log.queue("jobs")
    monkeypatch.setattr(queue_file, "open_temporary", lambda *_: os.open("/dev/full", os.O_WRONLY))
    assert (len(drain(queue)), log.queue("jobs").offset) == (50, 50)


def test_other_file_is_refused_and_stays(log):
    fill(log, 1)
    cursor = log.cursor("reader")
    cursor.reset(1)
    with pytest.raises(kstore.QueueError, match="is damaged or is not a queue file"):
        log.queue(path=cursor.path).take()
    assert cursor.offset == 1


def test_running_worker_follows_a_file_that_is_restored_or_deleted(log):
    fill(log, 3)
    queue = log.queue("jobs")
    queue.take().accept()
    backup = Path(queue.path).read_bytes()
    drain(queue)
    Path(queue.path).write_bytes(backup)
    assert drain(queue) == [1, 2]
    os.unlink(queue.path)
    assert drain(queue) == [0, 1, 2]


def interrupt(queue):
    raise KeyboardInterrupt


def use(queue):
    with suppress(kstore.ReentrantCallError):
        queue.failed()


@pytest.mark.parametrize("handler", [interrupt, slow(use), slow(kstore.Queue.close)])
def test_signal_at_any_line_skips_no_job(log, handler, monkeypatch, request):
    monkeypatch.setattr(stored_queue, "SMALLEST_BYTES", 256)
    previous = signal.getsignal(signal.SIGUSR1)
    request.addfinalizer(lambda: signal.signal(signal.SIGUSR1, previous))
    monkeypatch.setattr(stored_queue, "MAX_HEADER_BYTES", 64)
    fill(log, 2)

    def work(queue, done):
        for job in queue:
            with job:
                if (job.offset, job.delivery_count) == (0, 1):
                    job.release()
                else:
                    done.append(job.offset)

    def run(number):
        lines, done = Lines(number, lambda: signal.raise_signal(signal.SIGUSR1)), []
        with log.queue("jobs", flush=True) as queue:
            signal.signal(signal.SIGUSR1, lambda *_: handler(queue))
            with suppress(KeyboardInterrupt, kstore.ClosedError), lines.counted():
                work(queue, done)
            done += open_jobs(log) if handler is kstore.Queue.close else drain(queue)
        assert (set(done), open_jobs(log)) == ({0, 1}, set()), lines.place
        os.unlink(queue.path)
        return lines.count

    for number in range(1, run(0)):
        run(number)
