"""Reads beside a compaction give every key and keep their end, and a cursor warns of tombstones that it has missed."""

import asyncio
import os
import subprocess
import sys

import pyarrow as pa
import pytest

import kstore
from kstore.log.cleaner import holds
from tests.embedded.logs import offsets, open_log
from tests.embedded.reading.test_isolation import Transactions

KEYS = 30
FIRST = list(range(KEYS))


def update(log):
    for number in range(KEYS):
        log.append(bytes(1000), key=str(number))
    log.compact()


def expire_tombstones(log):
    log.compact()
    log._source.host.clock.advance(days=2)
    log.compact()


async def collect(records):
    return [record.offset async for record in records]


@pytest.fixture
def writer(tmp_path):
    with open_log(tmp_path / "table", cleanup_policy="compact", segment_bytes=10_000) as log:
        update(log)
        yield log


# The call that fixes the end, and the one that gives the offsets.
WAYS = {
    "iter": (iter, offsets),
    "limit": (lambda log: log.read(limit=KEYS), offsets),
    "batches": (lambda log: log.read_batches(), lambda batches: [each.base_offset for each in batches]),
    "cursor": (lambda log: log.cursor(path=f"{log.path}/c.cursor").read(), offsets),
    "scan": (lambda log: [log.scan()], lambda scans: pa.table(scans.pop())["offset"].to_pylist()),
    "asyncio": (lambda log: kstore.AsyncReadonlyLog(log).read(), lambda records: asyncio.run(collect(records))),
}


@pytest.mark.parametrize("way", WAYS)
def test_read_gives_every_key_and_then_lets_compaction_go_on(writer, readable, way):
    begin, finish = WAYS[way]
    reading = begin(readable)
    update(writer)
    assert finish(reading) == FIRST
    writer.compact()
    assert offsets(writer) == list(range(KEYS, 2 * KEYS))


def test_read_that_has_the_value_gets_the_tombstone(writer, readable):
    writer.append(None, key="0")
    writer.append(bytes(9900), key="1")
    records = iter(readable)
    assert next(records).key == b"0"
    expire_tombstones(writer)
    assert KEYS in offsets(records)
    writer.compact()
    assert KEYS not in offsets(writer)


def test_scan_keeps_a_key_that_an_open_transaction_overwrites(writer, readable):
    writer.append("old", key="key")
    transactions = Transactions(writer)
    transactions.write(1)
    update(writer)
    scan = readable.scan()
    transactions.end(1, commit=True)
    writer.compact()
    assert pa.table(scan)["offset"].to_pylist() == [*FIRST, KEYS]


def test_hold_of_another_process_ends_with_it(writer):
    code = "import kstore, sys; records = iter(kstore.Log.open(sys.argv[1], readonly=True)); input('\\n')"
    command = [sys.executable, "-c", code, writer.path]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as reader:
        reader.stdout.readline()
        update(writer)
        assert len(offsets(writer)) == 2 * KEYS
        reader.kill()
    writer.compact()
    assert len(offsets(writer)) == KEYS


def test_reads_share_one_descriptor_and_end_with_their_log(writer):
    log, before = kstore.Log.open(writer.path, readonly=True), len(os.listdir("/proc/self/fd"))
    reads = [iter(log) for _ in range(100)]
    assert len(os.listdir("/proc/self/fd")) <= before + 1
    del reads[1:]
    if (child := os.fork()) == 0:
        reads.clear()
        os._exit(0)
    os.waitpid(child, 0)
    update(writer)
    assert len(offsets(writer)) == 2 * KEYS
    log.close()
    writer.compact()
    assert len(offsets(writer)) == KEYS


def test_forgotten_read_is_reported_until_it_is_dropped(writer, readable, caplog):
    records = iter(readable)
    update(writer)
    update(writer)
    for warnings in (2, 3, 4):
        assert caplog.text.count("waits for an unfinished read") == warnings
        writer._source.host.clock.advance(hours=2)
        writer.tend()
    del records
    update(writer)
    assert len(offsets(writer)) == KEYS


def test_read_warns_of_a_writer_that_ignores_its_hold(writer, monkeypatch, caplog):
    monkeypatch.setattr(holds, "_locked_limits", lambda _: holds.NO_LIMITS)
    records = iter(kstore.Log.open(writer.path, readonly=True))
    update(writer)
    writer.close()
    assert offsets(records) == []
    assert "keys may be missing" in caplog.text


def read_in_pages(log, path):
    while offsets((cursor := log.cursor(path=path)).read(limit=7)):
        cursor.commit()


def test_cursor_raises_only_if_it_has_missed_a_tombstone(writer, readable, tmp_path, caplog):
    resting = readable.cursor(path=tmp_path / "resting")
    resting.commit(next(resting.read()))
    writer.append(None, key="0")
    read_in_pages(readable, tmp_path / "busy")
    expire_tombstones(writer)
    writer.append("v", key="1")
    read_in_pages(readable, tmp_path / "busy")
    read_in_pages(readable, tmp_path / "new")
    assert not caplog.text
    for _ in range(2):
        with pytest.raises(kstore.CursorError, match=r"has missed tombstones.* cursor.reset\(1\)"):
            read_in_pages(readable, resting.path)
    for offset in (1, None):
        resting.reset(offset)
        read_in_pages(readable, resting.path)
    assert not list(tmp_path.glob("*+known.cursor"))


def test_following_cursor_raises_after_a_pause(writer):
    async def main():
        cursor = kstore.AsyncLog(writer).cursor("c")
        records = cursor.follow(timeout_s=0)
        await cursor.commit(await anext(records))
        writer.append(None, key="0")
        expire_tombstones(writer)
        await collect(records)

    with pytest.raises(kstore.CursorError, match="has missed tombstones"):
        asyncio.run(main())


@pytest.mark.parametrize("is_following", [False, True])
def test_cursor_notices_a_truncation_that_compaction_hides(writer, readable, tmp_path, is_following):
    end_offset, cursor = writer.append("old", key="a"), readable.cursor(path=tmp_path / "cursor")
    last_offset = writer.append("old", key="b")
    records = cursor.follow(timeout_s=0)
    cursor.commit(next(record for record in records if record.offset == last_offset))
    writer.truncate_to(end_offset)
    for key in "cdd":
        writer.append("new", key=key)
    writer.compact()
    with pytest.raises(kstore.CursorError, match=rf"cursor.reset\({end_offset}\)"):
        list(records if is_following else readable.cursor(path=cursor.path))
    cursor.reset(end_offset)
    assert [record.key for record in cursor] == [b"c", b"d"]
