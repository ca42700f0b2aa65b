"""A replay demotes the records that it has brought from the disk, and no others."""

import errno
import os
from contextlib import closing

import pytest

from kstore._native.storage import cold_chunks
from kstore._native.storage.cold_chunks import Replays
from kstore._native.storage.file_records import FileRecords
from kstore._native.system.disk_reads import CHUNK_BYTES
from tests.fix_cold import evict

pytestmark = pytest.mark.linux

CHUNKS, WINDOW = 12, 1_000_000


@pytest.fixture
def records(cold_path):
    with closing(FileRecords(cold_path / "log", writable=True, create=True)) as records:
        records.append(bytes(CHUNKS * CHUNK_BYTES))
        evict(cold_path)
        yield records


@pytest.fixture
def demoted(monkeypatch):
    chunks, demote_pages = set(), cold_chunks.demote_pages

    def demote(descriptor, position, size):
        chunks.add(position // CHUNK_BYTES)
        demote_pages(descriptor, position, size)

    monkeypatch.setattr(cold_chunks, "demote_pages", demote)
    return chunks


def replay(records):
    with open(os.devnull, "wb") as sink:
        for position in range(0, records.size_in_bytes, WINDOW):
            piece = records.slice(position, WINDOW)
            if not piece.is_cached():
                piece.warm(0, WINDOW)
                piece.read_ahead()
            assert piece.is_cached()
            assert piece.send_to(sink.fileno(), 0) == piece.size


@pytest.mark.parametrize("whole_chunks_within_bytes", [0, cold_chunks.WHOLE_CHUNKS_WITHIN_BYTES])
def test_only_the_first_replay_demotes_and_spares_new_records(records, demoted, monkeypatch, whole_chunks_within_bytes):
    monkeypatch.setattr(cold_chunks, "WHOLE_CHUNKS_WITHIN_BYTES", whole_chunks_within_bytes)
    monkeypatch.setattr(cold_chunks, "READ_AHEAD_WITHIN_BYTES", whole_chunks_within_bytes // 2)
    records.append(bytes(2 * CHUNK_BYTES))
    replay(records)
    assert demoted == set(range(CHUNKS))
    demoted.clear()
    replay(records)
    assert not demoted


def test_send_far_from_cold_chunks_needs_no_python(records, monkeypatch):
    records.slice(0, WINDOW).warm(0, WINDOW)
    is_cold = cold_chunks.REPLAYS.files[records.slice(0, 1).path].is_cold
    is_cold[:] = [chunk == 5 for chunk in range(CHUNKS)]
    chunks = []
    monkeypatch.setattr(cold_chunks.ColdChunks, "on_sent", lambda _file, _fd, at, _: chunks.append(at // CHUNK_BYTES))
    for chunk in range(CHUNKS):
        records.slice(chunk * CHUNK_BYTES, CHUNK_BYTES).on_sent(0, CHUNK_BYTES)
    assert chunks == [5, 6, 7]


@pytest.mark.parametrize("read_ahead_bytes", [128 << 10, 8 << 20])
def test_replay_of_many_files_demotes_whole_chunks_only_for_large_pages(records, monkeypatch, read_ahead_bytes):
    sizes = []
    monkeypatch.setattr(cold_chunks, "WHOLE_CHUNKS_WITHIN_BYTES", 0)
    monkeypatch.setattr(cold_chunks, "READ_AHEAD_WITHIN_BYTES", 0)
    monkeypatch.setattr(cold_chunks.calls, "read_ahead_bytes", lambda _device: read_ahead_bytes)
    monkeypatch.setattr(cold_chunks, "demote_pages", lambda _descriptor, _position, size: sizes.append(size))
    replay(records)
    if read_ahead_bytes > CHUNK_BYTES:
        assert set(sizes) == {CHUNK_BYTES}
    else:
        assert 1 <= sum(sizes) / records.size_in_bytes < 2.6


def test_file_that_is_truncated_during_a_replay_causes_no_signal(records):
    piece = records.slice(0, records.size_in_bytes)
    piece.warm(0, WINDOW)
    records.truncate_to(100)
    piece.warm(2 * CHUNK_BYTES, WINDOW)
    piece.read_ahead()
    piece.on_sent(0, piece.size)


def test_bad_sector_does_not_stop_the_readers_of_its_neighbours(tmp_path, monkeypatch):
    def load_pages(descriptor, position, end):
        if position <= 100_000 < end:
            raise OSError(errno.EIO, "bad sector")

    monkeypatch.setattr("kstore._native.storage.cold_chunks.load_pages", load_pages)
    (path := tmp_path / "file").write_bytes(bytes(200_000))
    replays = Replays()
    with path.open() as file:
        for position in (0, 10_000, 110_000):
            replays.load(str(path), file.fileno(), position, position + 10_000)
        with pytest.raises(OSError, match="bad sector"):
            replays.load(str(path), file.fileno(), 95_000, 105_000)
