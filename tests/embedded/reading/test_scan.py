"""Scans as pyarrow, Polars and DuckDB read them."""

import random
import sys
from datetime import UTC, datetime

import duckdb
import polars
import pyarrow as pa
import pytest

import kstore
from kstore.embedded.reading.views import arrow
from tests.embedded.logs import NOW, compacted_log, fill, first_segment, flip, offsets, open_log
from tests.embedded.reading.test_isolation import Transactions


@pytest.fixture(autouse=True, params=["as usual", "always in threads"])
def _threads(request, monkeypatch):
    if request.param == "always in threads":
        monkeypatch.setattr(arrow, "PARALLEL_BATCH_BYTES", 0)


def scanned(scan, *columns):
    table = pa.table(scan)
    table.validate(full=True)
    lists = [table[name].to_pylist() for name in columns or ["offset"]]
    return list(zip(*lists, strict=True)) if columns else lists[0]


@pytest.mark.parametrize("compression", ["none", "gzip", "snappy", "lz4", "zstd"])
def test_columns_have_the_records_of_read(tmp_path, compression, monkeypatch):
    monkeypatch.setattr(arrow, "BATCH_BYTES", 3000)
    choose = random.Random(2)

    def data():
        return choose.choice([None, b"", choose.randbytes(choose.choice([1, 20, 4000]))])

    def message():
        headers = [(choose.choice(["", "값"]), data()) for _ in range(choose.choice([0, 0, 3]))]
        return kstore.Message(data(), data(), headers, choose.choice([-1, NOW + choose.randrange(99)]))

    with open_log(tmp_path, compression=compression, segment_bytes=200_000) as log:
        for _ in range(40):
            log.extend(message() for _ in range(choose.choice([1, 11])))
        expected = [
            (0, each.offset, each.datetime, each.key, each.value, [{"key": k, "value": v} for k, v in each.headers])
            for each in log
        ]
        assert scanned(log.scan(), *arrow.SCHEMA.names) == expected
        assert scanned(log.scan(5, 100)) == list(range(5, 100))


def test_polars_and_duckdb_take_a_scan_as_it_is(writer, readable):
    writer.extend([kstore.Message("a", "k", {"h": "1"}), None])
    events = readable.scan()
    frame = polars.DataFrame(events)
    assert frame.columns == ["partition", "offset", "timestamp", "key", "value", "headers"]
    assert frame.row(0) == (0, 0, datetime.fromtimestamp(NOW / 1000, UTC), b"k", b"a", [{"key": "h", "value": b"1"}])
    query = 'SELECT "offset", value, headers[1].key FROM events ORDER BY 1'
    assert duckdb.sql(query).fetchall() == [(0, b"a", "h"), (1, None, None)]


def test_empty_scan_has_the_columns(readable):
    assert pa.table(readable.scan()).schema == arrow.SCHEMA
    assert polars.DataFrame(readable.scan()).shape == (0, 6)


def test_each_use_reads_the_committed_records_of_the_time_of_the_call(writer, readable):
    transactions = Transactions(writer)
    for commit in (True, False):
        transactions.write(7)
        transactions.end(7, commit=commit)
    transactions.write_plain()
    transactions.write(8)
    transactions.write_plain()
    committed, everything = readable.scan(), readable.scan(isolation="read_uncommitted")
    transactions.end(8, commit=True)
    for _ in range(2):
        assert (scanned(committed), scanned(everything)) == ([0, 4], [0, 2, 4, 5, 6])
        transactions.write_plain()
    assert scanned(readable.scan()) == [0, 4, 5, 6, 8, 9]


def test_selection_by_time_checks_each_record(writer, readable):
    for late_ms in (1, 5, 2, 9, 4, 3):
        writer.append(b"", timestamp_ms=NOW + late_ms)
    assert scanned(readable.scan(since=NOW + 3, before=NOW + 9)) == [1, 4, 5]
    assert scanned(readable.scan(2, 5, since=datetime.fromtimestamp(NOW / 1000, UTC))) == [2, 3, 4]
    assert scanned(readable.scan(since=NOW + 10)) == []


@pytest.mark.parametrize(
    "opener", [kstore.LogStore.open, lambda path: kstore.LogStore.open(path, readonly=True), kstore.Broker]
)
def test_scan_of_a_topic_selects_partitions_and_offsets(tmp_path, opener):
    with kstore.LogStore.open(tmp_path) as store:
        store.create("orders", partitions=3)
        for number, count in enumerate([3, 0, 2]):
            fill(store.log("orders", number), count)
    with opener(tmp_path) as store:

        def rows(**selection):
            return scanned(store.scan("orders", **selection), "partition", "offset")

        assert rows() == [(0, 0), (0, 1), (0, 2), (2, 0), (2, 1)]
        assert rows(partitions=[2, 2], until=1) == [(2, 0)]
        assert rows(offset=2) == [(0, 2)]
        assert rows(offset={0: 2}, until={2: 1}) == [(0, 2), (2, 0)]
        for selection in ({"partitions": [3]}, {"offset": {3: 0}}):
            with pytest.raises(kstore.UnknownTopicOrPartitionError):
                rows(**selection)
        with pytest.raises(kstore.UnknownTopicOrPartitionError, match="'other'"):
            store.scan("other")
        with pytest.raises(TypeError, match="partitions must be a list of ints"):
            rows(partitions=2)


def test_scan_skips_the_gaps_of_compaction(tmp_path):
    with compacted_log(tmp_path) as log:
        assert scanned(log.scan()) == scanned(kstore.Log.open(tmp_path, readonly=True).scan()) == offsets(log)


def test_no_flipped_bit_shortens_a_scan(tmp_path):
    with open_log(tmp_path, index_interval_bytes=0) as log:
        fill(log, 6)
    with open_log(tmp_path, index_interval_bytes=0) as log:
        path = first_segment(log)
        size = path.stat().st_size // 6
        for position in range(3 * size):
            for bits in (0x01, 0x40):
                flip(path, position, bits)
                for reading in (log, kstore.Log.open(tmp_path, readonly=True)):
                    try:
                        found = reading.scan().to_reader().read_all()["offset"].to_pylist()
                    except kstore.KafkaError:
                        continue
                    assert found == list(range(6)), (position, bits, reading)
                flip(path, position, bits)


@pytest.mark.parametrize(
    "read", [pa.table, polars.DataFrame, lambda events: duckdb.sql("FROM events").arrow().read_all()]
)
def test_damage_reaches_each_consumer_as_an_error(writer, read, monkeypatch):
    monkeypatch.setattr(arrow, "BATCH_BYTES", 100)
    fill(writer, 50)
    flip(first_segment(writer), first_segment(writer).stat().st_size - 3)
    with pytest.raises(Exception, match="stored CRC"):
        read(writer.scan())


def test_scan_raises_if_its_range_was_deleted_or_replaced(writer, readable):
    fill(writer, 5)
    scan = readable.scan()
    writer.truncate_to(3)
    fill(writer, 5, "new")
    with pytest.raises(kstore.LogTruncatedError):
        scan.to_reader().read_all()
    scan = writer.scan()
    writer.delete_before(1)
    with pytest.raises(kstore.OffsetOutOfRangeError):
        scan.to_reader().read_all()


def test_batches_of_a_stream_are_bounded(tmp_path):
    with open_log(tmp_path, compression="zstd") as log:
        log.extend([bytes(10_000)] * 3000)
        sizes = [batch.nbytes for batch in log.scan().to_reader()]
    assert sum(sizes) > 30_000_000
    assert max(sizes) < 1.01 * arrow.BATCH_BYTES


@pytest.mark.parametrize("compression", ["none", "gzip", "snappy", "lz4", "zstd"])
def test_records_that_span_decompressed_pieces_arrive_whole(tmp_path, compression, monkeypatch):
    monkeypatch.setattr(arrow, "BATCH_BYTES", 500_000)
    choose = random.Random(3)
    values = [choose.randbytes(10) * choose.choices([0, 3, 500, 60_000], [9, 50, 40, 1])[0] for _ in range(1500)]
    with open_log(tmp_path, compression=compression, max_message_bytes=10_000_000) as log:
        for start in range(0, len(values), 100):
            log.extend(kstore.Message(value, value[:5], {"h": value[:3]}) for value in values[start : start + 100])
        expected = [(value[:5], value, [{"key": "h", "value": value[:3]}]) for value in values]
        assert scanned(log.scan(150, 1450), "key", "value", "headers") == expected[150:1450]


def test_memory_of_a_stream_is_bounded_when_the_compression_ratio_jumps(tmp_path, monkeypatch):
    monkeypatch.setattr(arrow, "BATCH_BYTES", 200_000)
    with open_log(tmp_path, compression="zstd") as log:
        for number in range(200):
            log.extend([random.randbytes(10_000)] * 10 if number < 50 else [bytes(10_000)] * 50)
        before = pa.total_allocated_bytes()
        most = max(pa.total_allocated_bytes() for _ in log.scan().to_reader())
    assert most - before < 30 * arrow.BATCH_BYTES


def test_missing_pyarrow_names_the_extra(writer, monkeypatch):
    monkeypatch.setitem(sys.modules, "pyarrow", None)
    monkeypatch.delitem(sys.modules, arrow.__name__)
    monkeypatch.delattr("kstore.embedded.reading.views.arrow")
    with pytest.raises(ImportError, match=r"pip install 'kstore\[arrow\]'"):
        writer.scan().to_reader()


@pytest.mark.parametrize("damaged", range(5))
@pytest.mark.parametrize("bit", [9, 10, 11, 20, 63])
def test_damaged_base_offset_of_a_large_batch_raises(tmp_path, damaged, bit):
    with open_log(tmp_path, segment_bytes=350_000) as log:
        for _ in range(6):
            log.extend([bytes(100)] * 1000)
        path = sorted(first_segment(log).parent.glob("*.log"))[damaged // 3]
        flip(path, damaged % 3 * path.stat().st_size // 3 + 7 - bit // 8, 1 << bit % 8)
        for reading in (log, kstore.Log.open(tmp_path, readonly=True)):
            with pytest.raises(kstore.CorruptRecordError):
                reading.scan().to_reader().read_all()


def test_damaged_timestamp_does_not_hide_a_batch_from_since(writer, readable):
    for number in range(3):
        writer.append(b"", timestamp_ms=NOW + number)
    flip(first_segment(writer), first_segment(writer).stat().st_size // 3 + 37, 0x01)
    with pytest.raises(kstore.CorruptRecordError):
        readable.scan(since=NOW + 1).to_reader().read_all()
