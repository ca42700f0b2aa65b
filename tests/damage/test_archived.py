"""A standalone broker repairs the tail of a tiered topic from its archive."""

import asyncio
import threading

import pytest

from kstore.errors import CorruptRecordError, KafkaStorageError
from kstore.server.healing.healer import Healer
from tests.fix_broker import batch
from tests.fix_tiered import value_of
from tests.judge.java import wait_until

SIZE = len(batch(value_of(0)))


def flip_bit(path):
    content = bytearray(path.read_bytes())
    content[SIZE + 100] ^= 1
    path.write_bytes(content)


def zero(path):
    path.write_bytes(bytes(path.stat().st_size))


def cut_between_batches(path):
    path.write_bytes(path.read_bytes()[: 2 * SIZE])


def remove(path):
    path.unlink()


def segment(tiered, base_offset):
    return tiered.directory / "t-0" / f"{base_offset:020}.log"


def check(tiered):
    tiered.look(lambda partition: partition.log.request_check())


def wait_for(tiered, what):
    wait_until(lambda: tiered.broker.call(lambda app: getattr(app.context.damage, what)), timeout=60, what=what)


@pytest.fixture(autouse=True)
def _filled(tiered):
    tiered.create(local_retention_bytes="-1").fill(23).settle().start().settle()


@pytest.mark.parametrize("harm", [flip_bit, zero, remove])
def test_segment_gets_its_bytes_back(tiered, harm, caplog):
    intact = segment(tiered, 5).read_bytes()
    harm(segment(tiered, 5))
    check(tiered)
    wait_for(tiered, "repaired")
    assert (tiered.read(), segment(tiered, 5).read_bytes(), tiered.local_start) == (list(range(23)), intact, 0)
    assert "no sound copy" not in caplog.text


@pytest.mark.parametrize("harm", [zero, cut_between_batches, remove])
def test_consumer_that_meets_the_damage_first_waits_and_skips_nothing(tiered, harm):
    tiered.broker.stop()
    harm(segment(tiered, 5))
    assert tiered.start().read() == list(range(23))


def test_repair_waits_for_the_store(tiered, caplog):
    tiered.store.go_down()
    flip_bit(segment(tiered, 5))
    check(tiered)
    wait_for(tiered, "delays")
    assert tiered.fetch(6).error_code == KafkaStorageError.code
    tiered.store.heal()
    assert (tiered.read(), "no sound copy" in caplog.text) == (list(range(23)), False)


@pytest.mark.parametrize("base_offset", [5, 20], ids=["object is missing", "not archived"])
def test_records_without_an_archived_copy_are_lost(tiered, base_offset):
    tiered.objects[1].unlink()
    flip_bit(segment(tiered, base_offset))
    check(tiered)
    wait_until(lambda: tiered.fetch(base_offset + 1).error_code == CorruptRecordError.code, timeout=60, what="the loss")


def test_broker_stops_during_the_check_that_follows_a_repair(tiered, monkeypatch):
    scan, is_checking = Healer._scan, threading.Event()

    async def endless_after_repair(healer, *arguments):
        if tiered.broker.app.context.damage.repaired and not is_checking.is_set():
            is_checking.set()
            await asyncio.Event().wait()
        return await scan(healer, *arguments)

    monkeypatch.setattr(Healer, "_scan", endless_after_repair)
    flip_bit(segment(tiered, 5))
    tiered.look(lambda partition: partition.log.request_check(5))
    assert is_checking.wait(60)
    assert tiered.start().read() == list(range(23))
