"""Which logs get zeros ahead of their end, and when these go (rule zeros-ahead)."""

import os
import resource
import shutil
from contextlib import contextmanager
from pathlib import Path

import pytest

import kstore
from kstore._native.batches.batch import HEADER_SIZE
from kstore._native.storage.zeros_ahead import PIECE_BYTES
from tests.embedded.logs import fill, fill_flushed, first_segment, offsets, open_log, zeros_of
from tests.fix_broker import Client, batch


@pytest.mark.parametrize("size", [1, 1000, 8192 - 70, 8192, 30_000])
def test_frequent_flushes_overwrite_zeros_with_the_same_bytes(tmp_path, opened, size):
    plain, flushed = opened(tmp_path / "plain"), opened(tmp_path / "flushed", flush_messages=1)
    for number in range(40):
        for log in (plain, flushed):
            log.append(bytes([number]) * size)
    expected = first_segment(plain).read_bytes()
    zeros = bytes(HEADER_SIZE + -(len(expected) + HEADER_SIZE) % PIECE_BYTES)
    assert first_segment(flushed).read_bytes() == expected + zeros
    assert flushed.size_in_bytes == kstore.Log.open(flushed.path, readonly=True).size_in_bytes == len(expected)


@pytest.mark.parametrize(
    ("appends", "size", "pause_s"), [(1, 10, 2), (40, 10, 0), (1, 40_000, 0)], ids=["slow", "many", "large"]
)
def test_log_with_rare_or_large_flushes_gets_no_zeros(tmp_path, opened, appends, size, pause_s):
    log = opened(tmp_path)
    for _ in range(20):
        for _ in range(appends):
            log.append(bytes(size))
        assert zeros_of(log) == 0
        log.flush()
        log._source.clock().advance(seconds=pause_s)


@pytest.mark.parametrize("size", [1000, 2 * PIECE_BYTES])
def test_zeros_end_when_the_flushes_end(tmp_path, opened, size):
    fill_flushed(log := opened(tmp_path))
    assert zeros_of(log) > 0
    count = 1 + PIECE_BYTES // size
    for _ in range(count):
        log.append(b"v" * size)
    assert (zeros_of(log), offsets(log)) == (0, list(range(12 + count)))


def test_roll_and_close_leave_no_zeros(tmp_path, opened):
    log = opened(tmp_path, segment_bytes=2000)
    fill_flushed(log, 70)
    *sealed, active = sorted(Path(log.path).glob("*.log"))
    assert (len(sealed), active.stat().st_size) == (2, PIECE_BYTES)
    assert all(file.stat().st_size <= 2000 for file in sealed)
    size = log.size_in_bytes
    log.close_all()
    assert sum(file.stat().st_size for file in (*sealed, active)) == size
    assert (tmp_path / ".kafka_cleanshutdown").exists()


def test_truncated_records_do_not_return_behind_shorter_ones(tmp_path):
    with open_log(tmp_path) as log:
        fill_flushed(log, 30)
        log.truncate_to(2)
        log.append(b"")
        assert not any(first_segment(log).read_bytes()[log.size_in_bytes :])


def test_retention_does_not_count_the_zeros(tmp_path, opened):
    log = opened(tmp_path, segment_bytes=2000, retention_bytes=10_000)
    fill_flushed(log, 70)
    log.tend()
    assert (log.start_offset, zeros_of(log) > 10_000) == (0, True)


def test_killed_log_opens_without_a_warning(tmp_path, opened, caplog):
    fill_flushed(log := opened(tmp_path / "running"))
    fill(log, 3)
    after = opened(shutil.copytree(tmp_path / "running", tmp_path / "killed"))
    assert (offsets(after), zeros_of(after)) == (list(range(15)), 0)
    assert [each.message for each in caplog.records if each.levelname != "INFO" and "zeros" in each.message] == []
    assert "ends at position" not in caplog.text


def test_close_in_a_forked_child_cuts_no_record_of_the_parent(tmp_path, opened):
    fill_flushed(log := opened(tmp_path))
    reader, writer = os.pipe()
    if (child := os.fork()) == 0:
        try:
            os.read(reader, 1)
            log.close_all()
        finally:
            os._exit(0)
    fill_flushed(log)
    os.write(writer, b"x")
    os.waitpid(child, 0)
    os.close(reader)
    os.close(writer)
    assert offsets(kstore.Log.open(log.path, readonly=True)) == list(range(24))


@contextmanager
def file_size_limit(size):
    """Writes beyond it fail as on a full disk."""
    usual = resource.getrlimit(resource.RLIMIT_FSIZE)
    resource.setrlimit(resource.RLIMIT_FSIZE, (size, usual[1]))
    try:
        yield
    finally:
        resource.setrlimit(resource.RLIMIT_FSIZE, usual)


@pytest.mark.parametrize("limit", [PIECE_BYTES // 2, PIECE_BYTES + 50_000])
def test_append_is_refused_only_if_its_record_does_not_fit(tmp_path, opened, limit):
    log = opened(tmp_path, flush_messages=1)
    if (child := os.fork()) == 0:  # The limit would also hold for the output of pytest.
        try:
            log = opened(tmp_path / "limited", flush_messages=1)
            with file_size_limit(limit):
                while True:
                    log.append(bytes(1000))
        finally:
            os._exit(0)
    os.waitpid(child, 0)
    log.append(bytes(1000))
    assert opened(tmp_path / "limited").end_offset == limit // log.size_in_bytes


# --- shared logs ---


def test_members_that_never_flush_append_over_the_zeros_of_another(tmp_path):
    with open_log(tmp_path, shared=True) as flushing, open_log(tmp_path, shared=True) as other:
        fill_flushed(flushing)
        for _ in range(4):
            fill(other, 1000)
            fill_flushed(flushing, 1)
        assert zeros_of(other) > 0
        assert [record.value for record in other] == [b"value %d" % each for each in range(4016)]


# --- brokers ---


@pytest.mark.parametrize("preallocate", [False, pytest.param(True, marks=pytest.mark.linux)])
def test_broker_writes_zeros_only_with_preallocate(tmp_path, preallocate):
    config = {"log.flush.interval.messages": "1", "log.preallocate": str(preallocate), "log.segment.bytes": "2097152"}
    with kstore.Broker(tmp_path, config=config, clock=kstore.ManualClock(), durable=False) as broker:
        log = broker.log("orders")
        with Client(broker.port) as client:
            for value in (*[b"small"] * 12, bytes(2 * PIECE_BYTES)):
                had_zeros = zeros_of(log) > 0
                assert client.produce("orders", batch(value)).error_code == 0
        assert (had_zeros, zeros_of(log), len(list(log))) == (preallocate, 0, 13)
        assert (first_segment(log).stat().st_blocks * 512 >= 2097152) == preallocate
