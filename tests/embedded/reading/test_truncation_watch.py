"""A follower gets an error with the offset to continue from, instead of skipping records after a truncation."""

import asyncio
import pickle
from concurrent.futures import ThreadPoolExecutor

import pytest

import kstore
from kstore.embedded.reading import reader


def append(log, word, numbers):
    for number in numbers:
        log.append(b"%s %d" % (word, number))


@pytest.fixture(params=["writer", "readonly", "broker"])
def logs(request, tmp_path):
    """The writer of a log with five records, and its reader."""
    with kstore.Broker() if request.param == "broker" else kstore.Log.open(tmp_path) as opened:
        writer = opened.log("t") if request.param == "broker" else opened
        append(writer, b"old", range(5))
        yield writer, kstore.Log.open(tmp_path, readonly=True) if request.param == "readonly" else writer


@pytest.mark.parametrize("new_end", [2, 4, 5, 7])
def test_follower_is_told_where_to_continue(logs, new_end):
    writer, reader = logs
    following = reader.follow(0, timeout_s=0)
    assert [next(following).offset for _ in range(5)] == [0, 1, 2, 3, 4]
    writer.truncate_to(2)
    append(writer, b"new", range(2, new_end))
    with pytest.raises(kstore.LogTruncatedError, match="continue from offset 2") as raised:
        next(following)
    continued = reader.follow(raised.value.offset, timeout_s=0)
    assert [record.value for record in continued] == [b"new %d" % number for number in range(2, new_end)]


def test_waiting_follower_is_told_without_a_new_record(logs):
    writer, reader = logs
    with ThreadPoolExecutor(1) as thread:
        waiting = thread.submit(next, reader.follow(timeout_s=60))
        writer.truncate_to(4)
        error = waiting.exception(30)
    # A reader in another process has seen only the last batch.
    assert error.offset == (4 if reader is writer else 0)


def test_truncation_ahead_of_the_follower_is_no_error(logs):
    writer, reader = logs
    following = reader.follow(3, timeout_s=0)
    writer.truncate_to(3)
    append(writer, b"new", [3])
    assert [record.value for record in following] == [b"new 3"]


def test_piece_that_was_read_just_before_a_truncation_is_read_again(tmp_path, monkeypatch):
    def read_and_truncate(offset, max_bytes):
        monkeypatch.undo()
        old = reader.content(log._source.fetch(offset, max_bytes))
        log.truncate_to(2)
        append(log, b"new", range(2, 5))
        return old

    with kstore.Log.open(tmp_path) as log:
        append(log, b"old", range(5))
        monkeypatch.setattr(log._source, "fetch", read_and_truncate)
        assert [record.value[:3] for record in log.follow(0, timeout_s=0)] == [b"old"] * 2 + [b"new"] * 3


def test_errors_keep_their_offsets_between_processes():
    errors = kstore.LogTruncatedError("cut", offset=2), kstore.OffsetConflictError("late", expected=1, actual=3)
    truncated, conflict = pickle.loads(pickle.dumps(errors))
    assert (str(truncated), truncated.offset, conflict.expected, conflict.actual) == ("cut", 2, 1, 3)


@pytest.mark.parametrize("readonly", [False, True])
def test_compaction_and_deletion_are_no_truncation(tmp_path, readonly):
    options = {"cleanup_policy": "compact", "segment_bytes": 200, "min_cleanable_dirty_ratio": 0.01}
    with kstore.Log.open(tmp_path, background=False, **options) as writer:
        reader = kstore.Log.open(tmp_path, readonly=True) if readonly else writer
        writer.extend([kstore.Message(b"x" * 50, key=key) for key in (b"a", b"b")])
        after_compaction, after_deletion = reader.follow(timeout_s=0), reader.follow(timeout_s=0)
        for key in (b"a", b"c", b"d"):
            writer.append(b"x" * 100, key=key)
        writer.tend()
        assert [record.offset for record in reader.read(0, 2)] == [1]
        assert [record.offset for record in after_compaction] == [2, 3, 4]
        writer.delete_before(2)
        writer.tend()
        assert [record.offset for record in after_deletion] == [2, 3, 4]


@pytest.mark.parametrize("new_end", [2, 7])
@pytest.mark.parametrize("readonly", [False, True])
def test_async_follower_is_told_too(tmp_path, readonly, new_end):
    async def run():
        with kstore.Log.open(tmp_path) as writer:
            append(writer, b"old", range(5))
            reader = await kstore.AsyncLog.open(tmp_path, readonly=True) if readonly else kstore.AsyncLog(writer)
            following = reader.follow(0)
            for _ in range(5):
                await anext(following)
            writer.truncate_to(2)
            append(writer, b"new", range(2, new_end))
            with pytest.raises(kstore.LogTruncatedError, match="continue from offset 2"):
                await asyncio.wait_for(anext(following), 30)

    asyncio.run(run())
