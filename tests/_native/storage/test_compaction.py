"""The inner loops of compaction equal their slow oracle, whatever comes in."""

import contextlib
import errno
import os
import random
import tracemalloc
from dataclasses import replace

import pytest
from hypothesis import HealthCheck, given, settings
from hypothesis import strategies as st

from kstore._native.batches.batch import RecordBatch, iter_batches
from kstore._native.batches.builder import BatchBuilder
from kstore._native.compression import compress
from kstore._native.decompression import decompress
from kstore._native.storage.chunks import check_chunk
from kstore._native.storage.compaction import Compactor
from kstore._native.storage.plan import ENTRY_SIZE, Plan, siphash128
from kstore.errors import CorruptRecordError, InvalidRecordError, UnsupportedForMessageFormatError
from kstore.log.cleaner.cleaning.planning import Planning
from kstore.log.cleaner.cleaning.sources import Rules, Source, SourceReader
from kstore.log.cleaner.config import CleanerConfig
from kstore.log.cleaner.steps import Slices
from kstore.log.segment.transaction_index import AbortedTxn
from kstore.model import LONG_MAX
from tests._native.sample_batches import damaged_batches, make_batch
from tests.log.memory_directory import MemoryDirectory
from tests.marks import amount, first_cases, slow
from tests.oracle import compaction as oracle
from tests.oracle.record_batch import OracleBatch, OracleRecord, read_batch, write_records

EXAMPLES = int(os.environ.get("KSTORE_EXAMPLES", amount(40, long=300)))
MANY = settings(max_examples=EXAMPLES, deadline=None, suppress_health_check=[HealthCheck.too_slow])
NOW = 1_000_000
RULES = Rules(log_start_offset=0, now_ms=NOW, new_horizon=NOW + 500, expiry_end_offset=0, round_last_offset=-1)


def plan_of(data: bytes, rules: Rules = RULES, slots: int = 10_000) -> Plan:
    plan = Plan(rules, slots, 0.9)
    plan.begin_part(0, LONG_MAX, is_first=False)
    plan.begin_segment(0)
    assert not list(plan.add(data))
    return plan


def compacted(data: bytes, rules: Rules = RULES) -> bytes:
    return Compactor(plan_of(data, rules), 0).compact(data)


# --- the map ---


def test_siphash_is_that_of_its_authors() -> None:
    # The first vectors of their reference implementation (vectors_sip128).
    key = bytes(range(16))
    assert siphash128(key, b"").hex() == "a3817f04ba25a8e66df67214c7550293"
    assert siphash128(key, b"\0").hex() == "da87c1d86b99af44347659119b22fc45"


@given(st.binary(min_size=16, max_size=16), st.binary(max_size=70))
@MANY
def test_siphash_equals_the_oracle(key: bytes, data: bytes) -> None:
    assert siphash128(key, data) == oracle.siphash128(key, data)


@pytest.mark.parametrize("slots", [-1, 0, 1])
def test_map_without_room_is_refused(slots: int) -> None:
    with pytest.raises(ValueError, match="two slots"):
        Plan(RULES, slots, 0.9)


@pytest.mark.parametrize("count", [1, 2, 7, 100, 5000])
def test_pieces_of_a_full_map_have_each_key_once(count: int) -> None:
    plan = plan_of(make_batch(900), slots=1000)
    data = b"".join(plan.piece(index, count) for index in range(count))
    assert len({data[at : at + ENTRY_SIZE] for at in range(0, len(data), ENTRY_SIZE)}) == len(data) / ENTRY_SIZE == 900


@pytest.mark.parametrize("piece", [b"x", bytes(ENTRY_SIZE), b"x" * ENTRY_SIZE])
def test_piece_with_an_unknown_record_is_refused(piece: bytes) -> None:
    with pytest.raises(CorruptRecordError):
        plan_of(make_batch(1)).merge(piece, 0, 0, only_looks_up=False)


def test_finished_plan_takes_no_records() -> None:
    plan = plan_of(make_batch(1))
    plan.finish()
    with pytest.raises(ValueError, match="finished"):
        list(plan.add(make_batch(1)))


# --- whole logs ---


def random_batch(choose: random.Random, offset: int, producer_id: int, attributes: int, pairs: list) -> OracleBatch:
    base_offset, items = offset, []
    for key, value in pairs:
        offset += 0 if attributes & oracle.CONTROL else choose.randrange(3)
        headers = choose.choice([(), (("h", b"x"), ("", None))])
        items.append(OracleRecord(offset, NOW - choose.randrange(2000), key, value, headers))
        offset += 1
    horizon = choose.choice([None, None, NOW - 1, NOW, NOW + 1]) if items else None
    base_timestamp = horizon or (items[0].timestamp if items else -1)
    return OracleBatch(
        base_offset=base_offset,
        partition_leader_epoch=choose.randrange(3),
        attributes=attributes | (oracle.DELETE_HORIZON if horizon else 0),
        last_offset_delta=0 if attributes & oracle.CONTROL else offset - base_offset,
        base_timestamp=base_timestamp,
        max_timestamp=max((item.timestamp for item in items), default=NOW),
        producer_id=producer_id,
        producer_epoch=choose.randrange(2),
        base_sequence=choose.choice([-1, 0, 7, 2**31 - 2]),
        count=len(items),
        payload=write_records(base_offset, base_timestamp, items),
    ).with_right_crc()


def random_log(choose: random.Random) -> tuple[list[OracleBatch], list[AbortedTxn]]:
    keys = [None, b"", b"long key" * 20, *(b"%d" % key for key in range(choose.choice([2, 60])))]
    producers = choose.choice([3, 40])
    log, aborted, begun, offset = [], [], {}, 0
    for _ in range(choose.randrange(1, 80)):
        producer_id = choose.randrange(-1, producers)
        attributes = oracle.TRANSACTIONAL if producer_id > 0 else choose.choice([0, oracle.LOG_APPEND_TIME])
        pairs = [
            (choose.choice(keys), choose.choice([None, b"", b"v", bytes(300)])) for _ in range(choose.randrange(6))
        ]
        if producer_id > 0 and choose.random() < 0.3:
            commits, first_offset = choose.randrange(2), begun.pop(producer_id, None)
            attributes, pairs = attributes | oracle.CONTROL, [(bytes([0, 0, 0, commits]), bytes(6))]
            if not commits and first_offset is not None:
                aborted.append(AbortedTxn(producer_id, first_offset, offset, offset + 1))
        else:
            begun.setdefault(producer_id, offset)
        log.append(random_batch(choose, offset, producer_id, attributes, pairs))
        offset = log[-1].last_offset + choose.choice([1, 1, 1000])
    return log, aborted


def packed(batch: OracleBatch, codec: int) -> bytes:
    if batch.count and not batch.attributes & oracle.CONTROL:
        batch = replace(batch, attributes=batch.attributes | codec, payload=compress(codec, batch.payload))
    return batch.with_right_crc().to_bytes()


def unpacked(batch: RecordBatch, codec: int) -> OracleBatch:
    batch.ensure_valid()
    assert batch.compression == (codec if batch.count and not batch.is_control else 0)
    found = read_batch(batch.to_bytes())
    payload = bytes(decompress(batch.compression, found.payload))
    return replace(found, attributes=found.attributes & ~7, payload=payload).with_right_crc()


def result_of(steps):
    while True:
        try:
            next(steps)
        except StopIteration as stop:
            return stop.value


@pytest.mark.parametrize("has_scratch", first_cases(1, [True, False]))
@pytest.mark.parametrize("slots", [2, 9, 1000])
def test_compacted_log_equals_the_oracles(slots: int, has_scratch: bool) -> None:
    for seed in range(EXAMPLES):
        choose = random.Random(seed * slots)
        log, aborted = random_log(choose)
        end_offset, codec = log[-1].last_offset + 1, choose.choice([0, 0, 0, 1, 2, 3, 4])
        offsets = [0, *(choose.randint(each.base_offset, each.last_offset + 1) for each in log)]
        dirty_offset = choose.choice(offsets)
        last = {each.producer_id: choose.choice([each.last_offset, -1]) for each in log if each.producer_id >= 0}
        rules = RULES._replace(round_last_offset=end_offset - 1, aborted=aborted)
        rules = rules._replace(last_batches=[(*each, 0) for each in last.items()])
        log = oracle.compact(log, rules, 0, dirty_offset)
        rules = rules._replace(
            log_start_offset=min(dirty_offset, choose.choice([0, choose.choice(offsets)])),
            expiry_end_offset=choose.choice([0, dirty_offset, dirty_offset]),
            last_batches=rules.last_batches[1:],
        )
        directory, segments = MemoryDirectory(), {}
        for first in range(0, len(log), 7):
            data = b"".join(packed(each, codec) for each in log[first : first + 7])
            source = Source(log[first].base_offset, len(data), log[first : first + 7][-1].last_offset + 1)
            directory.write_file(source.name, data)
            segments[source] = data
        directory.fault = lambda _, name: errno.ENOSPC if name == "scratch" and not has_scratch else None
        reader = SourceReader(directory, choose.choice([61, 4096]), Slices(100), (), {})
        reader.checked_chunks = reader.chunks  # These segments have no transaction indexes.
        config = CleanerConfig(dedupe_buffer_size=slots * ENTRY_SIZE)
        planning = Planning(reader, list(segments), dirty_offset, end_offset, config)
        plan = result_of(planning.run(rules))
        assert planning.end_offset == end_offset or (not has_scratch and planning.end_offset > dirty_offset), seed
        found = []
        for source, data in segments.items():
            copy = data
            if source.base_offset < planning.end_offset:
                compactor, outcome = Compactor(plan, source.base_offset), plan.outcome(source.base_offset)
                copy = b"".join(map(compactor.compact, reader.chunks(source)))
                assert compactor.is_complete, seed
                assert outcome.is_changed == (copy != data), seed
                assert outcome.kept == sum(each.count for each in iter_batches(copy)), seed
                assert outcome.most_bytes or not copy, seed
            found += [unpacked(each, codec) for each in iter_batches(copy)]
        assert found == oracle.compact(log, rules, dirty_offset, planning.end_offset), seed


def test_batch_that_becomes_larger_has_room() -> None:
    """Times count from the horizon on once there is one, which takes more bytes."""
    builder = BatchBuilder(base_offset=0)
    for number in range(5000):
        builder.append(1, b"%d" % number, None)
    data = builder.build()
    kept = RecordBatch(compacted(data, RULES._replace(new_horizon=1 << 60)))
    kept.ensure_valid()
    assert kept.size_in_bytes > len(data)
    assert kept.base_timestamp == 1 << 60
    assert [(r.offset, r.timestamp) for r in kept.records()] == [(n, 1) for n in range(5000)]


@pytest.mark.extended
@pytest.mark.full
@pytest.mark.parametrize("codec", [slow(1), slow(2), 3, 4])
def test_records_of_a_large_batch_are_never_all_in_memory(codec: int) -> None:
    """It decompresses to 300 MB."""
    builder = BatchBuilder(compression=codec)
    value = bytes(3_000_000)
    keys = [b"%d" % (number % 50 if number % 2 else number) for number in range(100)]
    for key in keys:
        builder.append(NOW, key, value)
    data = builder.build()
    tracemalloc.start()
    try:
        kept = RecordBatch(compacted(data))
        # A record, its copy, and what is decompressed at a time.
        assert tracemalloc.get_traced_memory()[1] < 8 * len(value) + 4 * len(data)
    finally:
        tracemalloc.stop()
    kept.ensure_valid()
    assert kept.compression == codec
    expected = [(number, key) for number, key in enumerate(keys) if number % 2 == 0 or number >= 50]
    assert [(record.offset, record.key) for record in kept.records()] == expected


# --- damage ---


@pytest.mark.full
@given(damaged_batches())
@MANY
def test_damage_is_refused_and_nothing_else_happens(data: bytes) -> None:
    copy = b""
    with contextlib.suppress(CorruptRecordError, InvalidRecordError, UnsupportedForMessageFormatError):
        copy = compacted(data[: check_chunk(data, 0, LONG_MAX)[0]])
    for batch in iter_batches(copy):
        batch.ensure_valid()


def test_check_finds_the_batch_that_is_damaged() -> None:
    good = make_batch(2, base_offset=5)
    bad = make_batch(2, base_offset=7)
    bad[-1] ^= 1
    assert check_chunk(good, 0, 9) == check_chunk(good + bad[:-1], 0, 9) == (len(good), 7)
    with pytest.raises(CorruptRecordError) as caught:
        check_chunk(good + bad, 0, 9)
    assert (caught.value.offset, caught.value.position) == (7, len(good))


@pytest.mark.parametrize("base_offset", [-1, 6, 8, LONG_MAX])
def test_check_refuses_an_offset_out_of_place(base_offset: int) -> None:
    """No CRC covers it."""
    moved = base_offset.to_bytes(8, "big", signed=True) + make_batch(2)[8:]
    with pytest.raises(CorruptRecordError):
        check_chunk(make_batch(2, base_offset=5) + moved, 0, 9)


def test_copy_notices_other_records_than_the_plan_has_seen() -> None:
    plan = plan_of(make_batch(3))
    with pytest.raises(InvalidRecordError):
        Compactor(plan, 0).compact(make_batch(4))
    compactor = Compactor(plan, 0)
    compactor.compact(make_batch(2))
    assert not compactor.is_complete
