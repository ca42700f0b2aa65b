"""Compaction stops before the oldest job that a queue still needs."""

import os
import struct

import pytest

import kstore
from kstore.log.queues.change_file import encode_entries
from kstore.log.queues.deliveries import Change
from kstore.log.storage.reader_files import match_queue_header, other_readers
from tests.embedded.logs import offsets, open_log
from tests.embedded.queues.jobs import drain

OPTIONS = {"cleanup_policy": "compact", "segment_bytes": 100}


@pytest.fixture(params=["single", "shared", "store", "broker"])
def log(request, tmp_path):
    if request.param in ("single", "shared"):
        with open_log(tmp_path / "data", shared=request.param == "shared", **OPTIONS) as log:
            yield log
    else:
        with (kstore.Broker if request.param == "broker" else kstore.LogStore.open)(tmp_path / "data") as owner:
            owner.create("jobs", **OPTIONS)
            yield owner.log("jobs")


@pytest.fixture
def writer(tmp_path):
    with open_log(tmp_path / "data", **OPTIONS) as log:
        yield log


def add_jobs(log, count=4):
    for _ in range(count):
        log.append("job", key="ann")


def compacted(log):
    log.compact()
    return offsets(log)


def test_closed_queue_keeps_its_waiting_and_failed_jobs(log, caplog):
    add_jobs(log, 5)
    with log.queue("mailer") as queue:
        queue.take().accept()
        queue.take().accept()
        queue.take().reject()
    assert compacted(log) == [1, 2, 3, 4]
    assert f"compaction waits for an unfinished, delayed or failed job of {queue.path}" in caplog.text
    with log.queue("mailer") as queue:
        assert (drain(queue), compacted(log)) == ([3, 4], [1, 2, 3, 4])
        queue.put_back(2)
        assert (drain(queue), compacted(log)) == ([2], [4])


def test_background_work_keeps_jobs_and_their_tombstones(writer):
    writer.append(None, key="bob")
    writer.compact()
    writer.queue("mailer").close()
    add_jobs(writer, 2)
    for _ in range(3):
        writer._source.clock().advance(days=8)
        writer.tend()
    assert drain(writer.queue("mailer")) == [0, 1, 2]


def test_gaps_from_before_the_queue_or_its_reset_are_no_error(log, tmp_path):
    add_jobs(log)
    log.compact()
    with kstore.Log.open(log.path, readonly=True) as readonly:
        assert drain(readonly.queue(path=tmp_path / "outside.queue")) == [3]
    os.unlink(tmp_path / "outside.queue")
    with log.queue("mailer") as queue:
        add_jobs(log, 2)
        assert (drain(queue), compacted(log)) == ([3, 4, 5], [5])
        queue.reset()
        assert drain(queue) == [5]


def test_file_outside_the_log_protects_jobs_while_its_queue_is_open(writer, tmp_path):
    with kstore.Log.open(writer.path, readonly=True) as readonly:
        with readonly.queue(path=tmp_path / "outside.queue") as queue:
            other_readers.paths.pop(writer.path)  # as if the queue were in another process
            add_jobs(writer)
            assert compacted(writer) == [0, 1, 2, 3]
            assert (drain(queue), compacted(writer)) == ([0, 1, 2, 3], [3])
        add_jobs(writer, 2)
        writer.compact()
        with pytest.raises(kstore.QueueError, match="no record at offset 4"):
            drain(readonly.queue(path=queue.path))
        assert drain(readonly.queue(path=queue.path, skip_gaps=True)) == [5]


def test_gaps_are_no_error_for_the_queue_of_an_earlier_release(writer, tmp_path):
    add_jobs(writer)
    writer.queue("mailer").close()
    file = next(tmp_path.rglob("mailer.queue"))
    header = match_queue_header(file.read_bytes())
    file.unlink()
    writer.compact()
    [crc] = struct.unpack(">I", header[5])
    file.write_bytes(header[0] + encode_entries([Change(-1, -1, -1)], crc))
    assert drain(writer.queue("mailer")) == [3]


def test_damaged_file_of_a_queue_keeps_all_records_but_a_cursor_keeps_none(writer, tmp_path):
    add_jobs(writer, 2)
    writer.cursor("reader")
    (file := tmp_path / "data/log-0/mailer.queue").write_bytes(b"damaged")
    assert compacted(writer) == [0, 1]
    file.unlink()
    assert compacted(writer) == [1]
