"""A queue whose file has reached the disk before its records goes on by itself (guarantee 9.5)."""

import errno
import random

import pytest

import kstore
from kstore.embedded.queues import stored_queue
from kstore.embedded.queues.stored_queue import read_queue
from kstore.log import recoveries
from tests.embedded.logs import fill
from tests.embedded.power_cuts import KINDS, OTHER_LOSSES, Machine
from tests.embedded.queues.jobs import drain
from tests.marks import amount


@pytest.fixture(params=KINDS)
def machine(tmp_path, request, monkeypatch):
    monkeypatch.setattr(stored_queue, "SMALLEST_BYTES", 2000)  # The file is rewritten often, and keeps few checksums.
    with Machine(tmp_path, request.param) as machine:
        yield machine


@pytest.mark.parametrize("new", [0, 5, 90])
def test_queue_goes_on_at_the_end_that_the_recovery_has_found(machine, caplog, new):
    fill(machine.log, 100)
    for job in (queue := machine.queue()):
        job.reject() if job.offset in (7, 70) else job.accept()
    machine.crash(37)
    fill(machine.log, new)
    queue = machine.queue()
    assert (queue.counts()[:4], [job.offset for job in queue.failed()]) == ((new, 0, 0, 1), [7])
    assert drain(queue) == list(range(37, 37 + new))
    assert caplog.text.count("continues at offset 37, not 100") == 1


@pytest.mark.parametrize("seed", range(amount(2, long=50)))
def test_each_record_is_one_job_through_kills_and_power_cuts(machine, seed):
    chance, done = random.Random(seed), 0
    machine.queue()
    for _ in range(12):
        fill(machine.log, chance.randrange(40))
        if chance.random() < 0.6:
            assert drain(machine.queue()) == list(range(done, machine.log.end_offset))
            done = machine.log.end_offset
        end_offset = chance.choice(
            [machine.log.end_offset, chance.randint(machine.log.flushed_offset, machine.log.end_offset)]
        )
        machine.crash(end_offset)
        done = min(done, end_offset)


def test_readonly_worker_waits_for_the_writer(tmp_path, caplog):
    with Machine(tmp_path, "readonly") as machine:
        fill(machine.log, 10)
        drain(machine.queue())
        path = machine.crash(4, starts=False)
        with kstore.Log.open(path, readonly=True).queue(path=path / "log-0/jobs.queue") as queue:
            assert (queue.take(timeout_s=0), "It continues when a writer" in caplog.text) == (None, True)
            machine.start()
            fill(machine.log, 8)
            assert drain(queue) + drain(queue) == list(range(4, 12))


def test_worker_and_monitor_that_have_opened_before_the_recovery(tmp_path):
    with Machine(tmp_path, "readonly") as machine:
        fill(machine.log, 10)
        drain(machine.queue())
        path = machine.crash(4, starts=False)
        log = kstore.Log.open(path, readonly=True)
        with log.queue(path=path / "log-0/jobs.queue") as queue, log.queue(path=queue.path) as monitor:
            machine.start()
            fill(machine.log, 8)
            assert read_queue(queue.path, log._source).without_lost_records().deliveries.end_offset == 4
            assert (monitor.counts().waiting, drain(queue)) == (8, list(range(4, 12)))


def test_store_refuses_a_log_that_has_lost_flushed_records(tmp_path):
    with Machine(tmp_path, "store") as machine:
        fill(machine.log, 10)
        machine.log.flush()
        with pytest.raises(kstore.KafkaStorageError, match="offsets 9 to 9 are missing"):
            machine.crash(9)


@pytest.mark.parametrize("kind", ["owned", "shared"])
def test_loss_of_records_that_are_flushed_and_in_no_checkpoint_is_an_error(tmp_path, kind):
    with Machine(tmp_path, kind) as machine:
        fill(machine.log, 10)
        drain(machine.queue())
        machine.log.flush()
        with pytest.raises(kstore.KafkaStorageError, match="records are lost"):
            machine.crash(9)


def test_recovery_on_a_full_disk_leaves_no_list_that_lacks_it(tmp_path, monkeypatch):
    def refuse(*_):
        raise OSError(errno.ENOSPC, "full")

    with Machine(tmp_path, "owned") as machine:
        fill(machine.log, 10)
        drain(machine.queue())
        monkeypatch.setattr(recoveries, "open_file", refuse)
        machine.crash(4)
        assert recoveries.read_recoveries(machine.log.path) == []


@pytest.mark.parametrize("loss", OTHER_LOSSES)
def test_other_losses_keep_their_error(tmp_path, loss):
    with Machine(tmp_path, "owned") as machine:
        fill(machine.log, 10)
        drain(machine.queue())
        loss(machine)
        with pytest.raises(kstore.QueueError, match=r"`kstore log reset \S+/log-0 jobs --to \d --execute`"):
            machine.queue().take(timeout_s=0)


def test_list_of_recoveries_stays_short(tmp_path, monkeypatch):
    monkeypatch.setattr(recoveries, "MAX_LINES", 4)
    with Machine(tmp_path, "owned") as machine:
        for _ in range(9):
            machine.crash(0)
        assert 2 <= len(recoveries.read_recoveries(machine.log.path)) <= 4
