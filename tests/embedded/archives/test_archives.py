"""Reading archives without a broker."""

import asyncio
import socket
import threading
from collections import Counter
from functools import partial
from pathlib import Path

import polars
import pytest

import kstore
from kstore.client.stores.archive_files import ArchiveFiles
from kstore.embedded.archives import current_manifest
from kstore.model import uuid_to_text
from kstore.remote import objects
from tests.embedded.archives.histories import flip_byte, make_hole, write_transactions
from tests.fix_broker import batch, records_in
from tests.fix_tiered import value_of
from tests.judge.java import wait_until


def archive_of(tiered):
    return kstore.LogStore.open(tiered.store.address, readonly=True)


def offsets(records):
    return [record.offset for record in records]


@pytest.fixture
def always_fresh(monkeypatch):
    monkeypatch.setattr(current_manifest, "FRESH_S", 0)


def test_archive_is_read_like_a_log(tiered, monkeypatch):
    monkeypatch.setattr(objects, "BLOCK_BYTES", 400)
    tiered.create(3).fill(23).fill(6, 1).settle().delete_records(3)
    tiered.broker.stop()
    with archive_of(tiered) as archive:
        assert (archive.topics, list(archive), "t" in archive, "u" in archive) == ({"t": 3}, ["t"], True, False)
        log = archive.log("t")
        assert [record.value for record in log] == list(map(value_of, range(3, 20)))
        assert offsets(log.read(9, 12)) == [each.base_offset for each in log.read_batches(9, 12)] == [9, 10, 11]
        assert (log[7].value, log[-1].offset) == (value_of(7), 19)
        assert [log.offset_for_timestamp(each) for each in (0, 1012, 1020)] == [3, 12, None]
        assert dict(log.table()) == {b"k": value_of(19)}
        assert polars.DataFrame(archive.scan("t"))["offset"].to_list() == [*range(3, 20), *range(5)]
        assert polars.DataFrame(archive.scan("t", since=1010, before=1012))["offset"].to_list() == [10, 11]
        left, right = socket.socketpair()
        with left, right:
            assert offsets(records_in(right.recv(log.send_slice(left, 5, 10_000).size))) == [5, 6]
        for error, call in [
            (kstore.NoSuchRecordError, lambda: log[2]),
            (kstore.OffsetOutOfRangeError, lambda: log.read(21)),
            (kstore.UnknownTopicOrPartitionError, lambda: archive.log("t", 3)),
            (kstore.UnknownTopicOrPartitionError, lambda: archive.scan("u")),
            (ValueError, lambda: log.queue(path=tiered.directory / "queue")),
            (ValueError, lambda: log.cursor("named")),
            (ValueError, lambda: log.table().put(b"k", b"v", replaces=None)),
        ]:
            with pytest.raises(error):
                call()
    with pytest.raises(kstore.ClosedError):
        log[7]


def test_transactions_that_were_aborted_across_objects_and_tiers_are_left_out(tiered):
    committed = write_transactions(tiered)
    log = archive_of(tiered).log("t")
    for start in range(log.end_offset + 1):
        assert offsets(log.read(start, isolation="read_committed")) == [each for each in committed if each >= start]
    assert polars.DataFrame(log.scan())["offset"].to_list() == committed
    with pytest.raises(kstore.NoSuchRecordError, match="transaction marker"):
        log[12]


def test_cursor_follower_and_table_continue_with_later_uploads_and_epochs(tiered, tmp_path, always_fresh):
    log = archive_of(tiered.create().fill(13).settle()).log("t")
    cursor, follower, table = log.cursor(path=tmp_path / "cursor"), log.follow(timeout_s=0), log.table()
    assert offsets(cursor.read()) == list(range(10))
    cursor.commit()
    tiered.broker.stop()
    (tiered.directory / ".kafka_cleanshutdown").unlink()
    assert len(tiered.start().settle().fill(10).settle().manifest.epochs) == 2
    reopened = archive_of(tiered).log("t").cursor(path=tmp_path / "cursor")
    assert offsets(reopened.read()) == offsets(follower) == list(range(10, 20))
    assert table[b"k"] == value_of(19)


def test_readers_pass_the_gaps_of_an_earlier_compaction(tiered, tmp_path, caplog):
    tiered.create().settle().broker.stop()
    batches = b"".join(offset.to_bytes(8) + batch(value_of(offset))[8:] for offset in (2, 3, 7))
    footer = objects.describe_batches(batches, len(batches), first_offset=0, archive_start=0, aborted=(), epochs=())
    tiered.store.write(tiered.files.key_of(footer.row(1, 0).name), objects.encode_object(batches, footer))
    manifest = tiered.manifest.with_rows([footer.row(1, 0)], (), footer.last_batch, b"")
    tiered.files.swap(manifest, tiered.files.read_version())
    caplog.clear()
    log = archive_of(tiered).log("t")
    assert offsets(log) == offsets(log.cursor(path=tmp_path / "cursor").read()) == [2, 3, 7]
    assert (offsets(log.read(4)), offsets(log.read(4, 6)), caplog.text) == ([7], [], "")


def test_follower_notices_a_cut(tiered, always_fresh):
    follower = archive_of(tiered.create().fill(13).settle()).log("t").follow(timeout_s=0)
    tiered.broker.stop()
    tiered.files.swap(tiered.manifest.cut(5), tiered.files.read_version())
    with pytest.raises(kstore.LogTruncatedError, match="continue from offset 5"):
        list(follower)


def test_deletion_during_a_read_is_not_reported_as_damage(tiered):
    records = archive_of(tiered.create().fill(13).settle()).log("t").read()
    tiered.delete_records(7)
    tiered.settle()
    with pytest.raises(kstore.OffsetOutOfRangeError):
        list(records)


@pytest.mark.parametrize("damage", ["hole", "missing", "block", "footer"])
def test_reader_stops_at_damage(tiered, damage):
    if damage == "hole":
        make_hole(tiered)
        assert archive_of(tiered).log("t").offset_for_timestamp(1015) == 10
    elif damage == "missing":
        tiered.create().fill(23).settle().objects[2].unlink()
    else:
        flip_byte(tiered.create().fill(23).settle().objects[2], 3 if damage == "block" else -10)
    read = []
    with pytest.raises(kstore.CorruptRecordError, match=tiered.files.folder):
        read.extend(archive_of(tiered).log("t"))
    assert offsets(read) == list(range(10))


def test_only_a_sequential_read_downloads_ahead_and_no_block_twice(tiered, monkeypatch):
    monkeypatch.setattr(objects, "BLOCK_BYTES", 1)
    tiered.create(segment_bytes="9000").fill(60).settle().broker.stop()
    log, read_block, reads = archive_of(tiered).log("t"), ArchiveFiles.read_block, []

    def watched(files, location):
        reads.append((location.offsets.start, threading.current_thread() is threading.main_thread()))
        return read_block(files, location)

    monkeypatch.setattr(ArchiveFiles, "read_block", watched)
    assert log[5].offset == 5
    assert reads == [(5, True)]
    assert Counter(offsets(log)) == Counter(offset for offset, _ in reads)
    assert [offset for offset, has_waited in reads if has_waited] == [5, 0, 1]


def test_namesakes_are_chosen_by_id(tiered, tmp_path):
    first = uuid_to_text(tiered.create().fill(6).settle().topic_id)
    tiered.directory = tmp_path / "other"
    second = uuid_to_text(tiered.start().create().fill(11).settle().topic_id)
    archive = archive_of(tiered)
    with pytest.raises(kstore.ConfigError, match=f"(?=.*t.{first})(?=.*t.{second})"):
        archive.log("t")
    assert {name: archive.log(name).end_offset for name in archive} == {f"t.{first}": 5, f"t.{second}": 10}
    assert archive.log(first).end_offset == 5


def test_topic_with_the_longest_name_is_found(tiered):
    tiered.start().client.create_topic("n" * 249, remote_storage_enable="true")
    assert archive_of(tiered.settle()).topics == {"n" * 249: 1}


def test_asyncio_reads_and_follows_without_requests_in_its_loop(tiered, monkeypatch, always_fresh):
    tiered.create().fill(13).settle()
    read_manifest = ArchiveFiles.read_manifest

    def watched(files, *arguments):
        assert threading.current_thread() is not threading.main_thread()
        return read_manifest(files, *arguments)

    async def read():
        async with kstore.AsyncLogStore.open(tiered.store.address, readonly=True) as archive:
            log = await asyncio.to_thread(archive.log, "t")
            assert [record.offset async for record in log] == list(range(10))
            assert (await log[-1]).offset == 9
            assert len(polars.DataFrame(await archive.scan("t"))) == 10
            follower = log.follow()
            tiered.fill(5).settle()
            assert (await anext(follower)).offset == 10

    monkeypatch.setattr(ArchiveFiles, "read_manifest", watched)
    asyncio.run(read())


def test_wrong_address_and_writing_are_refused(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    for path in (tmp_path, tmp_path / "missing"):
        with pytest.raises(kstore.KafkaStorageError, match=path.name):
            kstore.LogStore.open(path.as_uri(), readonly=True)
    for call in (kstore.LogStore.open, kstore.Log.open):
        with pytest.raises(kstore.ConfigError, match="readonly=True"):
            call(tmp_path.as_uri())
    with pytest.raises(ValueError, match="region"):
        kstore.LogStore.open(tmp_path, readonly=True, region="us-east-1")
    assert not list(tmp_path.iterdir())
    with kstore.LogStore.open(":memory:") as store, pytest.raises(kstore.InvalidConfigError, match="remote storage"):
        store.create("t", remote_storage_enable=True)


def test_directory_of_the_broker_is_read_with_a_warning_and_not_written(tiered, caplog):
    kstore.LogStore.open(tiered.create().fill(3).settle().directory, readonly=True).log("t")
    assert "only the tail" not in caplog.text
    tiered.fill(10).settle().broker.stop()
    store = kstore.LogStore.open(tiered.directory, readonly=True)
    for log in (store.log("t"), store.log("t"), kstore.Log.open(tiered.directory / "t-0", readonly=True)):
        assert offsets(log) == [10, 11, 12]
    assert caplog.text.count("only the tail of a tiered topic, from offset 10") == 2
    for scan in (log.scan, partial(store.scan, "t"), partial(store.scan, "t", partitions=[0], since=1)):
        with pytest.raises(kstore.OffsetOutOfRangeError, match=r"only the tail.* offset=10"):
            scan()
    assert len(store.scan("t", offset=10).to_reader().read_all()) == 3
    assert not len(log.scan(since=log[12].timestamp + 1).to_reader().read_all())
    with pytest.raises(kstore.ConfigError, match="only a broker"):
        kstore.LogStore.open(tiered.directory)


def test_event_loop_learns_that_the_archive_is_gone(tiered, always_fresh):
    tiered.create().fill(6).settle().broker.stop()

    async def ask():
        wait_until(lambda: log.end_offset != 5, timeout=60, what="the error")

    with kstore.LogStore.open(tiered.store.address, readonly=True) as archive:
        log = archive.log("t")
        tiered.store.inner.delete_folder(tiered.files.folder)
        with pytest.raises(kstore.errors.UnknownTopicOrPartitionError, match="was deleted"):
            asyncio.run(ask())


def test_embedded_broker_does_not_pass_the_tail_off_as_the_topic(tiered):
    tiered.create().fill(6).settle().broker.stop()
    with kstore.Broker(tiered.directory, config=tiered.overrides) as broker:
        for read in (broker.log, broker.scan):
            with pytest.raises(kstore.errors.ConfigError, match="t is a tiered topic"):
                read("t")


@pytest.mark.parametrize(
    "address", ["s3a://bucket/a", "gs://bucket", "S3://bucket", Path("s3://bucket"), Path("file:///a")]
)
def test_other_address_creates_no_local_store(tmp_path, monkeypatch, address):
    monkeypatch.chdir(tmp_path)
    for call in (kstore.LogStore.open, kstore.Log.open):
        with pytest.raises(kstore.ConfigError, match="not a local path"):
            call(address)
    assert not list(tmp_path.iterdir())


def test_plain_path_of_archives_is_refused_with_their_address(tiered, tmp_path):
    with pytest.raises(kstore.ConfigError, match=tiered.create().settle().store.address):
        kstore.LogStore.open(tmp_path / "store", readonly=True)
