"""A journal compresses its entries while the disk is slow."""

import asyncio
import os
import random
from functools import partial

import pytest

from kstore._native.compression_types import LZ4
from kstore._native.log.journal import BLOCK_BYTES
from kstore.log.file_table import JOURNAL_DIR
from kstore.log.journal.layout import ENTRY, ROUND
from kstore.server.waiting.flush_choice import FlushChoice
from tests.durable.crashed import FIRST, append_directly, copy_as_original, durable_broker, journal_of, produce, values
from tests.durable.test_followers import change
from tests.durable.test_replay import errors, write_round
from tests.durable.test_shared_wait import append
from tests.fix_broker import Client, batch, produce_request

TEXT = b'{"event": "order", "amount": 12}' * 1000
NOISE = random.Random(0).randbytes(len(TEXT))


@pytest.fixture
def broker(tmp_path, monkeypatch):
    monkeypatch.setattr(FlushChoice, "compresses", True)
    with durable_broker(tmp_path / "data") as broker:
        broker.create("t", partitions=3, retention_ms=-1, segment_ms=10**15)
        for number in range(3):
            append_directly(broker, b"first", number)
        broker._host.call_locked(partial(journal_of(broker).compress_from, 1))
        yield broker


def send(broker, sent, **options):
    """Writes one value to each partition. Returns the bytes that the journal has written."""
    before, now_ms = journal_of(broker).written_bytes, broker.clock.now_ms()
    batches = {("t", number): batch(value, timestamp=now_ms, **options) for number, value in enumerate(sent)}
    with Client(broker.port) as client:
        (topic,) = client.ask(produce_request(batches), 9).responses
    assert [each.error_code for each in topic.partition_responses] == [0] * len(sent)
    return journal_of(broker).written_bytes - before


def after_power_cut(broker, tmp_path):
    crashed = copy_as_original(tmp_path / "data", tmp_path / "crashed")
    for number in range(3):
        os.truncate(crashed / f"t-{number}" / FIRST, len(batch(b"first")))
    return crashed


def test_round_with_compressed_and_other_entries_is_replayed(broker, tmp_path, caplog):
    sent = [TEXT, b"small", NOISE]
    assert len(NOISE) < send(broker, sent) < len(NOISE) + 2 * BLOCK_BYTES
    assert produce(broker, b"last") == 0
    crashed = after_power_cut(broker, tmp_path)
    assert [values(crashed, number)[1:] for number in range(3)] == [[TEXT, b"last"], [b"small"], [NOISE]]
    assert not errors(caplog)


def test_compressed_batches_are_written_as_they_are(broker, tmp_path):
    send(broker, [NOISE + TEXT], compression=LZ4)
    stored = (tmp_path / "data/t-0" / FIRST).read_bytes()[len(batch(b"first")) :]
    assert stored in (tmp_path / "data" / JOURNAL_DIR / "0").read_bytes()


def test_rounds_that_extend_the_file_leave_no_gap_and_no_wrong_size(broker, tmp_path, caplog):
    size, sent = journal_of(broker).current.size, [NOISE + TEXT] * 3
    for count in range(1, 100):  # noqa: B007
        send(broker, sent)
        if journal_of(broker).current.size > 3 * size:
            break
    assert values(after_power_cut(broker, tmp_path), 2)[1:] == [NOISE + TEXT] * count
    assert not errors(caplog)


def test_void_entry_cuts_a_compressed_entry_between_its_batches(broker, tmp_path, caplog):
    async def append_three():
        return await asyncio.gather(*[append(broker, 0, TEXT) for _ in range(3)])

    assert broker._host.run(append_three()) == [({}, 0)] * 3
    assert journal_of(broker).rounds == 1
    log = broker._host.logs.logs["t", 0]
    change(broker, lambda **_: log.journal_end_offset > 3 and journal_of(broker).request_void(log, 3))
    assert produce(broker, b"the void entry is written by now", partition=1) == 0
    assert values(after_power_cut(broker, tmp_path)) == [b"first", TEXT, TEXT]


def test_block_that_cannot_be_decompressed_is_damage(broker, tmp_path, caplog):
    send(broker, [TEXT])
    crashed = after_power_cut(broker, tmp_path)
    file, start = crashed / JOURNAL_DIR / "0", BLOCK_BYTES + ROUND.size + ENTRY.size
    content = bytearray(file.read_bytes())
    content[start : start + 20] = b"\xff" * 20
    write_round(file, content, BLOCK_BYTES)
    assert values(crashed, 1) == [b"first"]
    assert f"is damaged at or before position {BLOCK_BYTES}" in errors(caplog)
