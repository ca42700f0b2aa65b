"""A consumer gets no damaged batch, whether or not it checks CRCs (rule check-before-send)."""

import pytest

from kstore._native.storage.file_records import FileRecords
from kstore.errors import CorruptRecordError
from tests.damage.harm import FIELDS, batches_in, flip
from tests.fix_broker import batch, fetch_request, records_in
from tests.fix_cold import evict, evict_file
from tests.log.build import batch as stored_batch

BATCHES = 6
# Batches of this size are sent from their file, and the check reads them in several pieces.
VALUE = b"x" * 70_000


def write(broker, partitions=1, *, has_reader=False):
    with broker.connect() as client:
        client.create_topic("t", partitions)
        if has_reader:
            client.fetch("t", 0)  # From now on the log remembers the positions of its appends.
        for number in range(BATCHES * partitions):
            client.produce("t", batch(VALUE, VALUE), partition=number % partitions)


def read_until_error(broker, offset=0):
    offsets = []
    with broker.connect() as client:
        while (result := client.fetch("t", offset)).records:
            assert {record.value for record in records_in(result.records)} == {VALUE}
            offsets += [record.offset for record in records_in(result.records)]
            offset = offsets[-1] + 1
    return offsets, result.error_code


def damage(data, number, field, mask=1):
    segment = next(data.glob("t-0/*.log"))
    flip(segment, batches_in(segment)[number].position + FIELDS[field][-1], mask)


@pytest.mark.parametrize(
    ("number", "field", "mask"),
    [
        (0, "records", 1),
        (3, "records", 1),
        (5, "crc", 1),
        (3, "length", 1),
        (3, "base offset", 1),
        (3, "base offset", 2),
    ],
)
def test_consumer_gets_the_batches_before_the_damage_and_then_an_error(start_broker, tmp_path, number, field, mask):
    write(broker := start_broker())
    broker.stop()
    damage(tmp_path / "data", number, field, mask)
    broker = start_broker()
    assert read_until_error(broker) == (list(range(2 * number)), CorruptRecordError.code)
    broker.wait_for(lambda app: app.context.damage.found)
    assert read_until_error(broker, 2 * number + 2) == (list(range(2 * number + 2, 2 * BATCHES)), 0)


@pytest.mark.parametrize("mask", [3, 1], ids=["lowered", "raised"])
@pytest.mark.parametrize("is_position_known", [False, True])
def test_first_batch_of_a_fetch_is_not_sent_with_a_wrong_offset(start_broker, cold_path, mask, is_position_known):
    write(broker := start_broker(), has_reader=is_position_known)
    damage(cold_path / "data", 3, "base offset", mask)
    evict(cold_path / "data/t-0")
    assert read_until_error(broker, 6) == ([], CorruptRecordError.code)


def test_fresh_records_are_checked_only_once_they_have_left_the_page_cache(start_broker, cold_path):
    write(broker := start_broker())
    damage(cold_path / "data", 3, "records")
    with broker.connect() as client:
        assert len(client.fetch("t", 0).records) > 2 * BATCHES * len(VALUE)
    evict(cold_path / "data/t-0")
    assert read_until_error(broker) == (list(range(6)), CorruptRecordError.code)


def test_records_that_leave_the_page_cache_before_they_are_sent_are_checked(cold_path):
    records = FileRecords(path := cold_path / "0.log", writable=True, create=True)
    piece = records.slice(records.append(stored_batch(value=VALUE)), records.size_in_bytes)
    assert piece.is_fresh()
    flip(path, 1000)
    evict_file(path)
    with pytest.raises(CorruptRecordError):
        piece.warm(0, piece.size)
    assert not records.slice(0, piece.size).is_fresh()


def test_response_has_a_limit_on_checked_records(start_broker):
    write(broker := start_broker(), partitions=24)
    broker.stop()
    with start_broker().connect() as client:
        response = client.ask(fetch_request({("t", index): 0 for index in range(24)}, max_bytes=1 << 30), 12)
    assert [bool(each.records) for each in response.responses[0].partitions] == [True] * 20 + [False] * 4
