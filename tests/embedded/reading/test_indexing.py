"""`log[offset]`, iteration and `read(limit=)`."""

import random
from pathlib import Path

import pytest

import kstore
from tests.embedded.logs import compacted_log, fill, first_segment, flip, offsets, open_log
from tests.embedded.reading.test_isolation import Transactions


def test_empty_log_is_true_and_has_no_last_record(readable):
    assert readable
    assert list(readable) == []
    with pytest.raises(IndexError, match=r"no record at offset -1: the log has the offsets \[0, 0\)"):
        readable[-1]


def test_iteration_and_limit(writer, readable):
    fill(writer, 5)
    assert offsets(readable) == [0, 1, 2, 3, 4]
    assert [offsets(readable.read(2, limit=limit)) for limit in (0, 2, 9)] == [[], [2, 3], [2, 3, 4]]
    with pytest.raises(ValueError, match="limit must be None or at least 0, not -1"):
        readable.read(limit=-1)


@pytest.mark.parametrize("compression", ["none", "zstd"])
def test_each_offset_gives_the_record_of_read(tmp_path, compression):
    choose = random.Random(1)
    with open_log(tmp_path, compression=compression, segment_bytes=100_000) as log:
        for _ in range(300):
            log.extend(choose.randbytes(choose.choice([0, 30, 30, 5000])) for _ in range(choose.choice([1, 1, 7])))
        records = list(log)
        for reading in (log, kstore.Log.open(tmp_path, readonly=True)):
            order = choose.sample(range(-len(records), len(records)), 2 * len(records))
            assert [reading[offset] for offset in order] == [records[offset] for offset in order]


@pytest.mark.parametrize("offset", [1, -4, 5, 2**70, -(2**70)])
def test_offset_outside_of_the_log_raises(writer, offset):
    fill(writer, 5)
    writer.delete_before(2)
    writer.close()
    for readonly in (True, False):
        with kstore.Log.open(Path(writer.path).parent, readonly=readonly) as log:
            assert log[2].value == b"value 2"
            with pytest.raises(kstore.NoSuchRecordError, match=r"the log has the offsets \[2, 5\)"):
                log[offset]


def test_compacted_offset_raises_instead_of_giving_the_next_record(tmp_path):
    with compacted_log(tmp_path) as log:
        for reading in (log, kstore.Log.open(tmp_path, readonly=True)):
            with pytest.raises(kstore.NoSuchRecordError, match="offset 10: compaction has removed it"):
                reading[10]


def test_last_record_lies_before_the_last_transaction_markers(writer, readable):
    transactions = Transactions(writer)
    transactions.write(7, count=2)
    transactions.end(7, commit=True)
    assert offsets([readable[-1], readable[-2]]) == [1, 0]
    with pytest.raises(kstore.NoSuchRecordError, match="it is a transaction marker"):
        readable[2]


def test_cached_positions_are_not_used_after_a_truncation(tmp_path):
    with open_log(tmp_path, index_interval_bytes=0) as log:
        readers = (log, kstore.Log.open(tmp_path, readonly=True))
        for prefix in ("old", "a much longer one", "n"):
            log.truncate_to(min(log.end_offset, 100))
            fill(log, 5000, prefix)
            for reading in readers:
                assert reading.end_offset == log.end_offset
                wanted = range(100, 5000, 37)
                assert [reading[n].value for n in wanted] == [f"{prefix} {n}".encode() for n in wanted]


def test_readonly_log_without_an_index_finds_each_record(tmp_path, monkeypatch):
    monkeypatch.setattr("kstore.embedded.readonly.positions.MAX_OWN_ENTRIES", 4)
    with open_log(tmp_path) as log:
        fill(log, 2000)
    first_segment(log).with_suffix(".index").unlink()
    reading = kstore.Log.open(tmp_path, readonly=True)
    assert [reading[offset].offset for offset in range(1999, -1, -7)] == list(range(1999, -1, -7))


def test_damaged_record_raises(writer, readable):
    fill(writer, 3)
    flip(first_segment(writer), 70)
    with pytest.raises(kstore.CorruptRecordError, match="stored CRC"):
        readable[0]
    assert readable[1].value == b"value 1"


def test_closed_log_raises(writer, readable):
    fill(writer, 1)
    readable.close()
    with pytest.raises(kstore.ClosedError):
        readable[0]


def test_log_of_a_broker_has_the_same_forms():
    with kstore.Broker() as broker:
        log = broker.log("orders")
        fill(log, 3)
        assert (log[1].value, log[-1].value, offsets(log)) == (b"value 1", b"value 2", [0, 1, 2])


def test_until_may_be_a_float(writer, readable):
    fill(writer, 4)
    assert [len(list(readable.read(0, until))) for until in (2.0, 2.5, float("inf"))] == [2, 3, 4]


def test_known_place_of_a_batch_ends_with_a_truncation(tmp_path):
    """The new first value holds a copy of the old second batch, exactly at that batch's old position."""
    with kstore.Log.open(tmp_path) as log:
        log.append(b"kept")
        [file] = tmp_path.rglob("*.log")
        log.append(bytes(1000))
        position = file.stat().st_size
        log.append(b"old")
        old_batch = file.read_bytes()[position:]
        assert [log[2].value, log[2].value] == [b"old", b"old"]
        log.truncate_to(1)
        log.append(bytes(1001) + old_batch)
        log.append(b"new")
        assert file.read_bytes().index(old_batch) == position
        assert log[2].value == b"new"


def test_logs_do_not_share_known_places(tmp_path):
    with kstore.Log.open(tmp_path / "a") as short, kstore.Log.open(tmp_path / "b") as long:
        for number in range(200):
            short.append(b"%d" % number)
            long.extend([b"%d" % number * 50] * 2)
        for number in [*range(199, -1, -1), *range(200)]:
            assert (short[number].value, long[number].value) == (b"%d" % number, b"%d" % (number // 2) * 50)


def test_damaged_base_offset_does_not_take_the_known_place_of_another_batch(writer):
    fill(writer, 10)
    flip(first_segment(writer), 7 * (writer.size_in_bytes // 10) + 7, 0x02)  # offset 7 becomes 5
    assert [writer[offset].value for offset in (1, 5, 5)] == [b"value 1", b"value 5", b"value 5"]


def test_advice_for_a_negative_slice_works(writer):
    writer.extend(["a", "b", "c"])
    with pytest.raises(TypeError, match="cannot be sliced") as caught:
        writer[-5:-1]
    assert [record.value for record in eval(str(caught.value).partition("use ")[2], {"log": writer})] == [b"a", b"b"]
