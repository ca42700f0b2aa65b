"""Text, times and wrong types as arguments of the library."""

import json
import warnings
from array import array
from datetime import UTC, datetime, timedelta, timezone

import pytest

import kstore
from tests.embedded.logs import NOW, fill, offsets, open_log

MOMENT = datetime(2023, 11, 14, 22, 13, 20, 123_999, UTC)


def in_batch(log, value, **options):
    with log.batch() as batch:
        batch.append(value, **options)


@pytest.fixture(
    params=[kstore.Log.append, in_batch, lambda log, value, **options: log.extend([kstore.Message(value, **options)])],
    ids=["append", "batch", "extend"],
)
def write(request, writer):
    return lambda value, **options: request.param(writer, value, **options)


def test_text_is_stored_as_utf_8(write, writer):
    write("값", key="ключ", headers={"näme": "wert", "empty": "", "null": None})
    headers = (("näme", b"wert"), ("empty", b""), ("null", None))
    assert writer[0] == kstore.Record(0, NOW, "ключ".encode(), "값".encode(), headers)


def test_any_buffer_is_a_value(write, writer):
    write(array("H", [1, 2]), key=memoryview(b"abcd")[::2], headers=iter([(b"name", bytearray(b"x"))]))
    assert writer[0] == kstore.Record(0, NOW, b"ac", array("H", [1, 2]).tobytes(), (("name", b"x"),))


@pytest.mark.parametrize(
    "moment", [MOMENT, MOMENT.astimezone(timezone(timedelta(hours=9))), MOMENT.astimezone().replace(tzinfo=None)]
)
def test_datetime_is_a_timestamp(write, writer, moment):
    write(b"", timestamp_ms=moment)
    assert (writer[0].timestamp_ms, writer[0].datetime) == (NOW + 123, MOMENT.replace(microsecond=123_000))
    assert writer.offset_for_timestamp(moment) == 0
    assert writer.offset_for_timestamp(moment + timedelta(milliseconds=1)) is None


@pytest.mark.parametrize(
    ("value", "options", "message"),
    [
        ({"a": 1}, {}, r"value must be bytes, str, .* not the dict \{'a': 1\}; json.dumps"),
        (5, {}, "value must be bytes, .* not the int 5"),
        (b"", {"key": 17}, "key must be bytes, .* not the int 17"),
        (b"", {"headers": {"a": 1}}, "a value in headers must be bytes"),
        (b"", {"headers": {1: b""}}, "a name in headers must be a str, not 1"),
        (b"", {"headers": {b"\xff": b""}}, "a name in headers must be a str"),
        (b"", {"headers": ("id", "42")}, "headers must be a mapping or a list"),
        (b"", {"headers": [("a", "b", "c")]}, "headers must be a mapping or a list"),
        (b"", {"headers": 5}, "headers must be a mapping or a list"),
        (b"", {"timestamp_ms": 1.7e9}, "timestamp_ms must be a datetime or an int"),
        (b"", {"timestamp_ms": "2024-01-01"}, "timestamp_ms must be a datetime or an int"),
    ],
)
def test_wrong_type_names_the_argument(write, writer, value, options, message):
    with pytest.raises(TypeError, match=message):
        write(value, **options)
    assert writer.end_offset == 0


def test_values_out_of_range_name_the_argument(write):
    with pytest.raises(ValueError, match="key is not valid Unicode at position 1"):
        write(b"", key="a\udc80")
    with pytest.raises(OverflowError, match="timestamp_ms must fit"):
        write(b"", timestamp_ms=2**63)


@pytest.mark.parametrize("messages", ["abc", b"abc", {"key": "value"}, kstore.Message("a"), 5, None, [("k", "v")], [1]])
def test_extend_refuses_what_is_no_list_of_messages(writer, messages):
    with pytest.raises(TypeError, match="messages"):
        writer.extend(messages)
    assert writer.end_offset == 0


@pytest.mark.parametrize(
    ("call", "name"),
    [
        (lambda log: log.read("0"), "offset"),
        (lambda log: log.read(MOMENT), "offset_for_timestamp"),
        (lambda log: log.read(0, "1"), "until"),
        (lambda log: log.read(limit="1"), "limit"),
        (lambda log: log.follow(timeout_s="1"), "timeout_s"),
        (lambda log: log.batch(linger_ms="5"), "linger_ms"),
        (lambda log: log.append(b"", expected_offset="0"), "expected_offset"),
        (lambda log: log.delete_before(None), "offset"),
        (lambda log: log.truncate_to(1.5), "offset"),
        (lambda log: log.offset_for_timestamp("today"), "timestamp_ms"),
        (lambda log: log.scan(since="today"), "since"),
        (lambda log: log["0"], "offset"),
        (lambda log: log[1:3], r"log.read\(1, 3\)"),
        (lambda log: log.cursor(), "a name or a file"),
        (lambda log: kstore.Log.open(":memory:", retention_ms=None), "retention_ms must be an int or a timedelta"),
    ],
)
def test_wrong_type_in_other_calls_names_the_argument(writer, call, name):
    with pytest.raises(TypeError, match=name):
        call(writer)


def test_timestamp_in_seconds_gives_one_warning_for_the_callers_line(write, writer):
    with pytest.warns(UserWarning, match="timestamp_ms=1700000000 is a time in 1970") as warned:
        write(b"", timestamp_ms=NOW // 1000)
    assert [each.filename for each in warned] == [__file__]
    with warnings.catch_warnings(action="error"):
        write(b"", timestamp_ms=NOW // 1000 + 1)
    assert writer.end_offset == 2


def test_small_timestamps_and_dates_in_1970_give_no_warning(write, writer):
    with warnings.catch_warnings(action="error"):
        for time in (0, 1000, datetime(1970, 1, 20, tzinfo=UTC)):
            write(b"", timestamp_ms=time)
    assert writer.end_offset == 3


def test_too_large_extend_names_batch(tmp_path):
    with open_log(tmp_path, max_message_bytes=1000) as log:
        with pytest.raises(kstore.MessageTooLargeError, match=r"its 20 records as one batch; log.batch\(\)"):
            log.extend([bytes(100)] * 20)
        assert log.end_offset == 0


def test_timedelta_is_a_duration(tmp_path):
    clock = kstore.ManualClock(MOMENT)
    with kstore.Log.open(tmp_path, clock=clock, background=False, retention_ms=timedelta(days=2)) as log:
        with log.batch(linger_ms=timedelta(hours=1)) as batch, pytest.raises(TimeoutError):
            batch.append("one").result(timedelta(milliseconds=1))
        assert offsets(log.follow(0, timeout_s=timedelta(0))) == [0]
        starts = []
        for _ in range(2):
            clock.advance(timedelta(days=1, minutes=1))
            log.tend()
            starts.append(log.start_offset)
        assert starts == [0, 1]


@pytest.mark.parametrize("options", [{"segment_bytes": timedelta(1)}, {"retention_ms": timedelta(milliseconds=-1)}])
def test_timedelta_is_refused_for_a_size_and_below_zero(options):
    with pytest.raises(kstore.InvalidConfigError, match=next(iter(options))):
        kstore.Log.open(":memory:", **options)


def test_json_of_a_record(writer):
    writer.extend(['{"a": [1.5]}', None, "no json", b"\xff\xfe\xfd"])
    assert (writer[0].json(), writer[0].json(parse_float=str), writer[1].json()) == ({"a": [1.5]}, {"a": ["1.5"]}, None)
    for offset in (2, 3):
        with pytest.raises(json.JSONDecodeError, match=f"the value at offset {offset} is not JSON"):
            writer[offset].json()


@pytest.mark.parametrize(
    "opener", [kstore.LogStore.open, lambda path: kstore.LogStore.open(path, readonly=True), kstore.Broker]
)
def test_store_refuses_the_directory_of_a_partition(writer, opener, tmp_path):
    fill(writer, 1)
    before = sorted((tmp_path / "events").rglob("*"))
    with pytest.raises(
        kstore.ConfigError, match=f"is the directory of one partition: open its log directory {tmp_path}"
    ):
        opener(writer.path)
    assert sorted((tmp_path / "events").rglob("*")) == before


def test_partition_for_takes_text():
    with kstore.LogStore.open(":memory:") as store:
        store.create("orders", partitions=50)
        assert store.partition_for("orders", "값") == store.partition_for("orders", "값".encode())


def test_logs_of_a_store_share_the_warning():
    with kstore.LogStore.open(":memory:") as store, warnings.catch_warnings(record=True, action="always") as warned:
        store.create("orders")
        for _ in range(3):
            store.log("orders").append(b"", timestamp_ms=NOW // 1000)
    assert len(warned) == 1
