"""Mutated files of a store are either refused as damaged, or can be used without any other error.

Most inputs get correct checksums again, so that they reach the parsers. KSTORE_FUZZ_MINUTES applies to each test.
"""

import json
from base64 import b64decode, b64encode
from contextlib import suppress
from random import Random

import pytest

from kstore._native.checksum import crc32c
from kstore._native.log.blocks import measure_block, replay_sequences, select_batches, with_first_epoch
from kstore._native.log.producers import ProducerStateCore
from kstore.errors import CorruptRecordError
from kstore.log.partition.leader_epoch import EpochEntry
from kstore.model import LONG_MAX, uuid_to_text
from kstore.remote.claims import Fit, Tail, compare, fitted
from kstore.remote.expiry import Limits
from kstore.remote.manifest import ENVELOPE, Manifest, decode_manifest
from kstore.remote.marks import Mark, decode_mark, judge_mark
from kstore.remote.names import parse_object_name, parse_partition, parse_topic_id
from kstore.remote.objects import FOOTER, Aborted, BatchId, decode_footer, describe_batches
from kstore.remote.outline import Outline
from kstore.remote.pieces import LoadedBlock, locate
from kstore.remote.producers import ProducerTable
from kstore.remote.rebuilding import FoundObject, in_place_of_lost, rebuild
from kstore.remote.recovery import adopted, longest_retention, restored
from kstore.remote.restore_notes import RestoreNote, decode_note
from kstore.remote.time_hints import Hint, ranges_up_to
from tests._native.test_decompression import seeds
from tests.fix_broker import batch

NUMBERS = (0, 1, 2, 7, -1, -2, -3, 2**31 - 1, 2**31, 2**32, LONG_MAX - 1, LONG_MAX, -LONG_MAX - 1)
VALUES = (
    *NUMBERS,
    10**400,
    0.5,
    None,
    True,
    "",
    "..",
    "\ud800",
    [],
    [1, 2**31],
    [2**31, 1],
    {"retention.ms": "²"},
    {"a": 1},
)
EPOCHS = EpochEntry(1, 0), EpochEntry(3, 4)
BATCHES = b"".join(
    offset.to_bytes(8) + batch(b"a", b"b", producer_id=offset % 4, producer_epoch=0, base_sequence=offset)[8:]
    for offset in range(0, 8, 2)
)
INTACT = describe_batches(
    BATCHES, len(BATCHES), first_offset=0, archive_start=0, aborted=[Aborted(2, 2, 9)], epochs=EPOCHS
)
ROW = INTACT.row(1, 0)


def producers_after(stored):
    table = ProducerTable(stored, now_ms=1000, expiration_ms=1000)
    table.add(BATCHES, INTACT)
    table.copy_missing_to(ProducerStateCore())
    return table.encode()


PRODUCERS = producers_after(b"")
HINTS = Hint(0, 2, 5), Hint(2, 4, 1), Hint(6, 8, 9)
MANIFEST = (
    Manifest("t").with_rows([ROW], EPOCHS, INTACT.last_batch, b"", HINTS).with_hole(12)._replace(producers=PRODUCERS)
)


def mutated(content, random):
    if content[:2] == b'{"' and random.random() < 0.7:
        fields = json.loads(bytes(content))
        return json.dumps(fields | {random.choice(list(fields)): random.choice(VALUES)}).encode()
    data = bytearray(content)
    for _ in range(random.choice((1, 1, 2, 4))):
        at, size = random.randrange(0, len(data) + 1, random.choice((1, 4, 8))), random.choice((1, 2, 4, 8, 8))
        number = (random.choice(NUMBERS) % 256**size).to_bytes(size, random.choice(("little", "big")))
        if random.random() < 0.8:
            data[at : at + size] = random.choice((number, number, random.randbytes(size)))
        else:
            data[at : random.randint(at, len(data))] = random.choice((b"", data[:at], b"[" * 2000))
    return bytes(data)


def mutated_within(envelope, content, random):
    if random.random() < 0.1:
        return mutated(content, random)
    sections = envelope.unwrap(content)
    index = random.randrange(len(sections))
    sections[index] = mutated(sections[index], random)
    return envelope.wrap(sections)


def use_manifest(random):
    manifest = decode_manifest(mutated_within(ENVELOPE, MANIFEST.encode(), random))
    if random.random() < 0.3:
        manifest = manifest._replace(time_hints=b64encode(mutated(b64decode(MANIFEST.time_hints), random)).decode())
    assert decode_manifest(manifest.encode()) == manifest
    offset = random.randrange(15)
    read = [each for offsets in ranges_up_to(manifest.hints, range(offset), 3) for each in offsets]
    assert read == sorted(set(read) & set(range(offset)))
    outline = Outline.of(manifest, offset)
    outline.epoch_end_offset(2, outline.before_holes(offset))
    Limits(100, 100).first_kept_offset(outline.spans, offset, 2000)
    Limits(100, 100).next_expiry_ms(outline.spans, 2000)
    longest_retention([manifest.config])
    for changed in (
        manifest.with_start(offset, BatchId()),
        fitted(manifest, compare(manifest, Tail(offset, offset + 2, BatchId(3, 1), 3, False)), offset),
        restored(manifest, "u", 1),
        adopted(manifest, Fit.CONTINUES, local_start=offset, leader_epoch=5),
        rebuild(manifest, {ROW.name: FoundObject(ROW, INTACT)}, gives_up=offset % 2).manifest,
    ):
        assert_is_readable(changed.encode())


def assert_is_readable(content):
    try:
        decode_manifest(content)
    except CorruptRecordError as error:
        pytest.fail(f"a written manifest cannot be read: {error}")


def use_footer(random):
    content = mutated_within(FOOTER, INTACT.encode(), random)
    footer = decode_footer(content)
    assert footer.encode() == content
    row = footer.row(1, 0)
    for offset in (footer.first_offset, footer.end_offset - 1):
        location = locate(row, footer, offset)
        assert LoadedBlock(location.offsets, BATCHES, location.aborted).read(offset, LONG_MAX, 100).next_offset > offset
    objects = {row.name: FoundObject(row, footer)}
    assert_is_readable(rebuild(in_place_of_lost(Manifest("t"), objects), objects, gives_up=False).manifest.encode())


def use_block(random):
    block, offset, max_bytes = mutated(BATCHES, random), random.randrange(8), random.choice((*NUMBERS, 200))
    start, limit = random.choice(((0, len(block)), (random.choice(NUMBERS), random.choice((*NUMBERS, len(block))))))
    refusals = CorruptRecordError if 0 <= start < limit <= len(block) else ValueError
    with suppress(refusals):
        size, _, crc, _ = measure_block(block, start, limit, max_bytes)
        assert crc == crc32c(block[start : start + size])
    with suppress(refusals):
        replay_sequences(ProducerStateCore(), block, start, limit, 0)
    with suppress(CorruptRecordError):
        assert select_batches(block, random.choice(NUMBERS), random.choice(NUMBERS), max_bytes)[0] in block
    with suppress(CorruptRecordError):
        assert LoadedBlock(range(8), block).read(offset, 8, max_bytes).next_offset > offset
    assert len(with_first_epoch(block)) == len(block)


def use_producers(random):
    content = mutated(PRODUCERS, random)
    if random.random() < 0.9:
        content = content[:2] + crc32c(content[6:]).to_bytes(4) + content[6:]
    producers_after(producers_after(content))


def use_mark(random):
    mark = decode_mark(mutated(Mark("t", 1000).encode(), random))
    assert decode_mark(mark.encode()) == mark
    assert 0 <= mark.deleted_ms <= LONG_MAX
    judge_mark(mark, is_in_metadata=False, delay_ms=1, now_ms=2000)


def use_note(random):
    note = decode_note(mutated(RestoreNote("c/t.id", {"0": "saved"}, {"retention.ms": "-1"}).encode(), random))
    assert note is None or decode_note(note.encode()) == note


def use_name(random):
    intact = random.choice((str(ROW.name), f"{ROW.name}.manifest", f"t.{uuid_to_text(random.randbytes(16))}", "12"))
    at = random.randrange(len(intact))
    changed = intact[:at] + random.choice("09fz-._/\n²٣") * random.randrange(3) + intact[at + 1 :]
    text = random.choice((changed, mutated(intact.encode(), random).decode(errors="surrogateescape")))
    assert (topic_id := parse_topic_id(text)) is None or text.endswith(uuid_to_text(topic_id))
    assert (partition := parse_partition(text)) is None or str(partition) == text
    if (name := parse_object_name(text)) is not None:
        assert text.startswith(str(name))
        assert_is_readable(in_place_of_lost(Manifest("t"), {name: None}).encode())


@pytest.mark.parametrize("name", [f"{'9' * 20}-1-{'0' * 16}", f"{5:020}-01-{'0' * 16}"])
def test_name_that_no_broker_writes_is_not_an_object(name):
    assert parse_object_name(name) is None


@pytest.mark.timeout(0)
@pytest.mark.parametrize("use", [use_manifest, use_footer, use_block, use_producers, use_mark, use_note, use_name])
def test_mutated_input_is_refused_or_usable(use):
    accepted = 0
    for seed in seeds(500):
        try:
            use(Random(seed))
            accepted += 1
        except CorruptRecordError:
            continue
        except BaseException as error:
            error.add_note(f"KSTORE_FUZZ_SEED={seed}")
            raise
    assert accepted > 10
