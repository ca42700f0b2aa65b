"""Ways to damage the files of a replica, in place as a disk would."""

import os
import random
from collections.abc import Callable
from functools import partial
from pathlib import Path

from kstore._native.batches.batch import HEADER_SIZE, RecordBatch, iter_batches

FIELDS = {
    "base offset": range(8),
    "low base offset": range(6, 8),
    "length": range(8, 12),
    "leader epoch": range(12, 16),
    "low leader epoch": range(15, 16),
    "magic": range(16, 17),
    "crc": range(17, 21),
    "attributes": range(21, 23),
    "last offset": range(23, 27),
    "timestamps": range(27, 43),
    "producer": range(43, 57),
    "count": range(57, HEADER_SIZE),
    "records": range(HEADER_SIZE, HEADER_SIZE + 7),
}
SECTOR = 512


def overwrite(path: Path, position: int, content: bytes) -> None:
    with path.open("r+b") as file:
        os.pwrite(file.fileno(), content[: path.stat().st_size - position], position)


def flip(path: Path, position: int, mask: int = 1) -> None:
    with path.open("r+b") as file:
        os.pwrite(file.fileno(), bytes([os.pread(file.fileno(), 1, position)[0] ^ mask]), position)


def batches_in(segment: Path) -> list[RecordBatch]:
    return list(iter_batches(segment.read_bytes(), allow_partial_tail=True))


def any_batch(segment: Path, rng: random.Random) -> RecordBatch:
    """The first and the last one have fewer witnesses, so they are chosen more often."""
    batches = batches_in(segment)
    return rng.choice([batches[0], batches[-1], *rng.choices(batches, k=2)])


def flip_field(name: str, segment: Path, rng: random.Random) -> None:
    batch = any_batch(segment, rng)
    flip(segment, batch.position + min(rng.choice(FIELDS[name]), batch.size_in_bytes - 1), 1 << rng.randrange(8))


def flip_bit(path: Path, rng: random.Random) -> None:
    flip(path, rng.randrange(path.stat().st_size), 1 << rng.randrange(8))


def zero_sector(path: Path, rng: random.Random) -> None:
    overwrite(path, rng.randrange(0, path.stat().st_size, SECTOR), bytes(SECTOR))


def scramble_sector(path: Path, rng: random.Random) -> None:
    overwrite(path, rng.randrange(0, path.stat().st_size, SECTOR), rng.randbytes(SECTOR))


def cut(path: Path, rng: random.Random) -> None:
    os.truncate(path, rng.randrange(path.stat().st_size))


def cut_between_batches(segment: Path, rng: random.Random) -> None:
    os.truncate(segment, any_batch(segment, rng).position)


def harm_other(pattern: str, segment: Path, rng: random.Random) -> None:
    """Damages a file beside the segment, or else the segment."""
    paths = [each for each in sorted(segment.parent.glob(pattern)) if each.stat().st_size] or [segment]
    rng.choice([flip_bit, flip_bit, zero_sector, cut])(rng.choice(paths), rng)


Harm = Callable[[Path, random.Random], None]
OF_SEGMENTS: dict[str, Harm] = {name: partial(flip_field, name) for name in FIELDS}
OF_SEGMENTS |= {each.__name__: each for each in (zero_sector, scramble_sector, cut, cut_between_batches)}
OTHER_FILES = ("*.index", "*.timeindex", "*.txnindex", "*.snapshot", "leader-epoch-checkpoint", "../*-checkpoint")
HARMS = OF_SEGMENTS | {pattern: partial(harm_other, pattern) for pattern in OTHER_FILES}
