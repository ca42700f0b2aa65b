"""The C function of lz4 beside the package's reader, which does the work if a build hides the function."""

import subprocess
import sys
import tracemalloc
from collections import Counter
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from random import Random

import lz4.block
import lz4.frame
import pytest

from kstore._native import compression, decompression
from kstore._native.batches.batch import HEADER_SIZE, RecordBatch
from kstore._native.batches.builder import finish_packed
from kstore._native.codec_functions import forget_functions, has_functions
from kstore._native.compression import compress
from kstore._native.compression_types import LZ4
from kstore._native.decompression import decompress_pieces
from kstore.errors import KafkaError
from tests._native.odd_compressed import WRITERS, damage
from tests._native.test_decompression import seeds
from tests.judge.wire_client import batch

BLOCK_SIZE = 64 * 1024
FRAME_HEADER, END_MARK = bytes.fromhex("04224d18604082"), bytes(4)
NOT_COMPRESSED = 1 << 31


def require_functions() -> None:
    if not has_functions(LZ4):
        pytest.skip("this build of the package hides its functions")


@contextmanager
def library_at(path: str | None) -> Iterator[None]:
    try:
        with pytest.MonkeyPatch.context() as patch:
            patch.setattr(compression, "lz4_module_path", lambda: path)
            forget_functions()
            yield
    finally:
        forget_functions()


def packed_batch(plain: bytes, frame: bytes) -> RecordBatch:
    return RecordBatch(finish_packed(bytearray(plain[:HEADER_SIZE] + frame), LZ4))


def usual_batch(value: bytes) -> RecordBatch:
    plain = batch([(1, None, value)])
    return packed_batch(plain, compress(LZ4, plain[HEADER_SIZE:]))


def plain_batch(dice: Random) -> bytes:
    """Its size is around one or several blocks or pieces."""
    size, count = dice.choice((50, 3000, 65_500, 70_000, 140_000, 270_000, 600_000, 600_000)), dice.choice((1, 7, 60))
    patterns = [dice.randbytes(dice.choice((3, 200, size // count + 1))) for _ in range(count)]
    values = [(each * (size // count // len(each) + 1))[: size // count] for each in patterns]
    return batch([(1000 + number, None, value) for number, value in enumerate(values)])


def odd_lz4_frame(dice: Random, data: bytes) -> bytes:
    """It has the usual header. A writer that flushes makes short blocks."""
    parts, position = [FRAME_HEADER], 0
    while position < len(data):
        size = dice.choices((BLOCK_SIZE, BLOCK_SIZE + 1, 1000, 0), (30, 1, 3, 1))[0]
        content, position = data[position : position + size], position + size
        block = lz4.block.compress(content, store_size=False) if dice.random() < 0.8 else content
        parts += [(len(block) | NOT_COMPRESSED * (block is content)).to_bytes(4, "little"), block]
    return b"".join([*parts, END_MARK])


def odd_batch(dice: Random) -> tuple[RecordBatch, int | None]:
    """A batch whose records or frame may be damaged, and a limit for its size."""
    plain = plain_batch(dice)
    records = damage(dice, plain[HEADER_SIZE:]) if dice.random() < 0.2 else plain[HEADER_SIZE:]
    write = dice.choice([None, None, WRITERS[LZ4], odd_lz4_frame])
    frame = compress(LZ4, records) if write is None else write(dice, records)
    for _ in range(dice.choice((0, 0, 1, 2))):
        frame = damage(dice, frame)
    size = len(records)
    limit = dice.choice((None, None, None, 2 << 20, size, max(0, size - 1), size // BLOCK_SIZE * BLOCK_SIZE, size // 2))
    return packed_batch(plain, frame), limit


def outcome(results: Callable[[], Iterator[object]]) -> list[object]:
    """All results, and the error that ends them."""
    found: list[object] = []
    try:
        found.extend(results())
    except KafkaError as error:
        found.append((type(error), str(error)))
    return found


def outcomes(odd: RecordBatch, limit: int | None) -> dict[str, list[object]]:
    return {
        "check": outcome(lambda: iter([repr(odd.check_records(limit))])),
        "search": outcome(lambda: iter([odd.find_timestamp(1003, 0, limit)])),
        "records": outcome(lambda: ((each.offset, each.value) for each in odd.records(limit))),
        "pieces": outcome(lambda: filter(None, decompress_pieces(odd.compression, odd, limit, HEADER_SIZE))),
    }


@pytest.mark.timeout(3600)
def test_both_ways_give_the_same_results_and_errors() -> None:
    require_functions()
    verdicts: Counter[str] = Counter()
    for seed in seeds(1000):
        odd, limit = odd_batch(Random(seed))
        direct = outcomes(odd, limit)
        with library_at(None):
            differing = [name for name, found in outcomes(odd, limit).items() if found != direct[name]]
        assert not differing, f"seed {seed}"
        (verdict,) = direct["check"]
        verdicts[verdict[0].__name__ if isinstance(verdict, tuple) else "accepted"] += 1
    print(verdicts)
    assert len(verdicts) == 4
    assert min(verdicts.values()) > verdicts.total() / 50


@pytest.mark.parametrize("size", [1, BLOCK_SIZE, 900_000])
def test_usual_lz4_frames_do_not_need_the_frame_reader(size: int, monkeypatch: pytest.MonkeyPatch) -> None:
    require_functions()
    value = (Random(1).randbytes(100_000) + bytes(800_000))[:size]
    usual = usual_batch(value)
    monkeypatch.delattr(lz4.frame, "decompress_chunk")
    assert usual.check_records().count == 1
    assert [each.value for each in usual.records()] == [value]


def test_check_of_a_large_batch_makes_no_pieces() -> None:
    require_functions()
    usual = usual_batch(Random(1).randbytes(30_000) * 30)
    usual.check_records()
    tracemalloc.start()
    try:
        usual.check_records()
        assert tracemalloc.get_traced_memory()[1] < decompression.PIECE_SIZE / 2
    finally:
        tracemalloc.stop()


def test_threads_check_valid_and_damaged_batches_at_the_same_time() -> None:
    def is_accepted(seed: int) -> bool:
        """Each second batch lacks the last byte of its records."""
        plain = plain_batch(Random(seed))
        checked = packed_batch(plain, compress(LZ4, plain[HEADER_SIZE : len(plain) - seed % 2]))
        return isinstance(outcome(lambda: iter([checked.check_records().count]))[0], int)

    with ThreadPoolExecutor(3) as threads:
        assert list(threads.map(is_accepted, range(200))) == [True, False] * 100


@pytest.mark.parametrize("path", ["/no/such/file.so", compression.__file__, decompression.__file__])
def test_readers_of_the_package_do_the_work_without_the_functions(path: str) -> None:
    value = Random(1).randbytes(30_000) * 30
    usual = usual_batch(value)
    with library_at(path):
        assert not has_functions(LZ4)
        assert usual.check_records().count == 1
        assert [each.value for each in usual.records()] == [value]


@pytest.mark.skipif(sys.platform != "linux", reason="only the wheels for Linux are known to export them")
def test_the_package_exports_the_functions() -> None:
    """A new version that hides them would silently cost speed, and skip the tests above."""
    script = f"from kstore._native.codec_functions import has_functions; assert has_functions({LZ4})"
    subprocess.run([sys.executable, "-c", script], check=True)
