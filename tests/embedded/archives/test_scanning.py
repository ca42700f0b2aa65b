"""Scans of archives that change, and of ranges of time."""

from contextlib import nullcontext

import pytest

import kstore
from kstore._native.batches.builder import BatchBuilder
from kstore._native.compression_types import ZSTD
from kstore.client.stores import background
from kstore.client.stores.directory import DirectoryStore
from kstore.embedded.reading.views import arrow
from kstore.remote import objects
from tests.embedded.archives.histories import flip_byte, make_hole
from tests.embedded.archives.test_archives import archive_of


@pytest.fixture(autouse=True, params=[400, objects.BLOCK_BYTES], ids=["blocks", "small-objects"])
def block_bytes(request, monkeypatch):
    monkeypatch.setattr(objects, "BLOCK_BYTES", request.param)


def offsets(scan):
    return (record.offset for _, piece in scan._pieces() for record in piece)


def test_only_a_scan_from_the_beginning_passes_records_that_expire(tiered, monkeypatch, caplog):
    monkeypatch.setattr(background, "MAX_CALLS", 1)
    archive = archive_of(tiered.create().fill(28).settle())
    whole, explicit = archive.scan("t"), archive.scan("t", offset=0)
    read = offsets(whole)
    assert [next(read) for _ in range(5)] == list(range(5))
    tiered.delete_records(17)
    tiered.settle()
    assert list(read) == list(range(17, 25))
    assert caplog.text.count("during the scan") == caplog.text.count("offsets 5 to 16 expired") == 1
    assert list(offsets(whole)) == list(range(17, 25))
    with pytest.raises(kstore.OffsetOutOfRangeError):
        list(offsets(explicit))


@pytest.mark.parametrize("event", ["none", "expiry", "close"])
def test_scan_in_threads_returns_each_record_once_or_fails(tiered, monkeypatch, event):
    monkeypatch.setattr(background, "MAX_CALLS", 1)
    monkeypatch.setattr(arrow, "BATCH_BYTES", 50)
    monkeypatch.setattr(arrow, "FIRST_SAMPLE", arrow.Sample(1, 1, is_parallel=True))
    monkeypatch.setattr(arrow.calls, "available_cores", lambda: 2)
    archive = archive_of(tiered.create().fill(28).settle())
    stream = archive.scan("t", offset=0).to_reader()
    read = next(stream)["offset"].to_pylist()
    if event == "expiry":
        tiered.delete_records(17)
        tiered.settle()
    elif event == "close":
        archive.close()
    errors = {"none": (), "expiry": kstore.OffsetOutOfRangeError, "close": kstore.ClosedError}[event]
    with pytest.raises(errors) if errors else nullcontext():
        read.extend(offset for batch in stream for offset in batch["offset"].to_pylist())
    assert read == list(range(len(read) if errors else 25))


def test_scan_fails_if_tiering_is_turned_off(tiered):
    scan = archive_of(tiered.create().fill(13).settle()).scan("t")
    assert tiered.alter(remote_storage_enable="false", remote_log_delete_on_disable="true") is None
    tiered.settle()
    with pytest.raises(kstore.OffsetOutOfRangeError):
        list(offsets(scan))


@pytest.mark.parametrize("damage", ["hole", "missing", "block"])
def test_scan_stops_at_damage_above_the_start(tiered, damage):
    if damage == "hole":
        make_hole(tiered)
    else:
        path = tiered.create().fill(23).settle().objects[2]
        path.unlink() if damage == "missing" else flip_byte(path, 3)
    read = []
    with pytest.raises(kstore.CorruptRecordError, match=tiered.files.folder):
        read.extend(offsets(archive_of(tiered).scan("t", since=1002, before=1015)))
    assert read == list(range(2, 10))


def test_time_range_skips_other_objects_but_not_a_late_record_within_a_batch(tiered, monkeypatch):
    builder = BatchBuilder(compression=ZSTD)
    for timestamp in (1030, 1007, 1032):
        builder.append(timestamp, None, b"v")
    tiered.create().fill(30).client.produce("t", bytes(builder.build()))
    tiered.fill(20).settle().broker.stop()
    keys, read = set(), DirectoryStore.read_range
    monkeypatch.setattr(DirectoryStore, "read_range", lambda store, key, *at: keys.add(key) or read(store, key, *at))
    assert list(offsets(archive_of(tiered).scan("t", since=1006, before=1008))) == [6, 7, 31]
    assert len(keys) == 2
    tiered.files.swap(tiered.manifest._replace(time_hints=""), tiered.files.read_version())
    assert list(offsets(archive_of(tiered).scan("t", since=1006, before=1008))) == [6, 7, 31]
