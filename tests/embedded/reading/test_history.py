"""Queues and cursors notice a truncation or a new log, even if the last record that they have read is there again."""

import re
import shutil

import pytest

import kstore
from kstore.log.file_table import RECOVERIES_FILE
from tests.embedded.logs import NOW, fill, offsets, open_log
from tests.embedded.queues.jobs import drain

LOST_PLACE = (kstore.QueueError, kstore.CursorError)


@pytest.fixture(params=["queue", "cursor"])
def open_reader(request, tmp_path):
    """Its file lies outside the log."""
    return lambda log: getattr(log, request.param)(path=tmp_path / "reader")


def finish(reader):
    if isinstance(reader, kstore.Queue):
        return drain(reader)
    found = offsets(reader)
    reader.commit()
    return found


def follow_advice(reader, words):
    for _ in range(2):
        with pytest.raises(LOST_PLACE, match=words) as failure:
            finish(reader)
    reader.reset(int(re.search(r"reset\((\d+)\)", str(failure.value))[1]))
    return finish(reader)


def correct(log, offset):
    later = list(log.read(offset + 1))
    log.truncate_to(offset)
    log.append("corrected")
    log.extend(later)


def open_store(path):
    return kstore.LogStore.open(path, clock=kstore.ManualClock(NOW), background=False, durable=False)


@pytest.mark.parametrize("readonly", [False, True])
def test_truncation_is_noticed_although_the_later_records_return(tmp_path, open_reader, readonly):
    with open_log(tmp_path / "log") as log:
        source = kstore.Log.open(log.path, readonly=True) if readonly else log
        fill(log, 5)
        finish(open_reader(source))
        correct(log, 2)
        assert follow_advice(open_reader(source), "truncated") == [2, 3, 4]


def test_first_truncation_of_a_partition_without_a_list_of_recoveries_is_noticed(tmp_path, open_reader):
    with open_store(tmp_path / "store") as store:
        store.create("orders")
        fill(log := store.log("orders"), 5)
        finish(open_reader(source := kstore.Log.open(log.path, readonly=True)))
        correct(log, 2)
        assert follow_advice(open_reader(source), "truncated") == [2, 3, 4]


@pytest.mark.parametrize("readonly", [False, True])
def test_truncation_behind_a_running_reader_is_no_error(tmp_path, open_reader, readonly):
    with open_log(tmp_path / "log") as log:
        source = kstore.Log.open(log.path, readonly=True) if readonly else log
        fill(log, 2)
        reader = open_reader(source)
        following = reader.follow(timeout_s=0)

        def finish_next():
            item = next(following)
            item.accept() if isinstance(item, kstore.Job) else reader.commit()

        finish_next(), finish_next()
        fill(log, 1, "wrong")
        log.truncate_to(2)
        fill(log, 3)
        finish_next(), finish_next()
        assert finish(open_reader(source)) == [4]


def test_new_log_with_the_same_last_record_is_noticed(tmp_path, open_reader):
    with open_log(tmp_path / "log") as log:
        log.extend(["wrong", "right"])
        finish(open_reader(log))
    shutil.rmtree(tmp_path / "log")
    with open_log(tmp_path / "log") as log:
        log.extend(["corrected", "right"])
        assert follow_advice(open_reader(log), "replaced by another log") == [0, 1]


@pytest.mark.parametrize("readonly", [False, True])
def test_topic_that_was_created_again_is_noticed(tmp_path, open_reader, readonly):
    def create(first):
        store.create("orders")
        (log := store.log("orders")).extend([first, "right"])
        return open_reader(kstore.Log.open(log.path, readonly=True) if readonly else log)

    with open_store(tmp_path / "store") as store:
        finish(create("wrong"))
        store.delete("orders")
        assert follow_advice(create("corrected"), "replaced by another log") == [0, 1]


@pytest.mark.parametrize("step", ["restore", "store", "store and restore", "lost list"])
def test_same_log_in_another_form_is_no_error(tmp_path, open_reader, step):
    with open_log(path := tmp_path / "log") as log:
        fill(log, 3)
        correct(log, 1)
        finish(open_reader(log))
    if step.startswith("store"):
        open_store(path).close()
    if "restore" in step:
        kstore.backup(path, path := tmp_path / "copy")
    if step == "lost list":
        (path / "log-0" / RECOVERIES_FILE).unlink()
    with (open_store if step.startswith("store") else open_log)(path) as opened:
        fill(log := opened.log("log") if step.startswith("store") else opened, 1)
        assert finish(open_reader(log)) == [3]
