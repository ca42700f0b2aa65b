"""The C functions of lz4 and zstd beside the packages' readers, which do the work if a build hides the functions."""

import subprocess
import sys
import tracemalloc
from collections import Counter
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from ctypes.util import find_library
from functools import cache
from mmap import PAGESIZE
from pathlib import Path
from random import Random

import lz4.block
import lz4.frame
import pytest
import zstandard

from kstore._native import compression, decompression
from kstore._native.batches.batch import HEADER_SIZE, RecordBatch
from kstore._native.batches.builder import finish_packed
from kstore._native.codec_functions import forget_functions, has_functions
from kstore._native.compression import compress
from kstore._native.compression_types import COMPRESSION_NAMES, LZ4, ZSTD
from kstore._native.decompression import decompress_pieces
from kstore.errors import KafkaError
from tests._native.odd_compressed import WRITERS, damage
from tests._native.test_decompression import seeds
from tests.judge.wire_client import batch

EACH_CODEC = pytest.mark.parametrize("codec", [LZ4, ZSTD], ids=COMPRESSION_NAMES.__getitem__)
BLOCK_SIZE = 64 * 1024
FRAME_HEADER, END_MARK = bytes.fromhex("04224d18604082"), bytes(4)
NOT_COMPRESSED = 1 << 31


def require_functions(codec: int) -> None:
    if not has_functions(codec):
        pytest.skip("this build of the package hides its functions")


@contextmanager
def libraries_at(*paths: str) -> Iterator[None]:
    try:
        with pytest.MonkeyPatch.context() as patch:
            patch.setattr(compression, "library_paths", lambda codec: paths)
            forget_functions()
            yield
    finally:
        forget_functions()


def packed_batch(plain: bytes, codec: int, frame: bytes) -> RecordBatch:
    return RecordBatch(finish_packed(bytearray(plain[:HEADER_SIZE] + frame), codec))


def usual_batch(codec: int, value: bytes) -> RecordBatch:
    plain = batch([(1, None, value)])
    return packed_batch(plain, codec, compress(codec, plain[HEADER_SIZE:]))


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


def odd_zstd_frame(dice: Random, data: bytes) -> bytes:
    """It has a small window, or short blocks, or its header claims another window than the writer has used."""
    options = zstandard.ZstdCompressionParameters.from_level(1, window_log=dice.choice((10, 17, 21)))
    stream = zstandard.ZstdCompressor(compression_params=options).compressobj(dice.choice((-1, -1, len(data))))
    step = dice.choice((300, 50_000, 1_000_000))
    blocks = (
        stream.compress(data[start : start + step]) + stream.flush(zstandard.COMPRESSOBJ_FLUSH_BLOCK)
        for start in range(0, len(data), step)
    )
    frame = b"".join(blocks) + stream.flush()
    return frame if dice.random() < 0.7 else frame[:5] + bytes([dice.choice((0, 7, 17, 18)) << 3]) + frame[6:]


def odd_batch(codec: int, dice: Random) -> tuple[RecordBatch, int | None]:
    """A batch whose records or frame may be damaged, and a limit for its size."""
    plain = plain_batch(dice)
    records = damage(dice, plain[HEADER_SIZE:]) if dice.random() < 0.2 else plain[HEADER_SIZE:]
    write = dice.choice([None, None, WRITERS[codec], odd_lz4_frame if codec == LZ4 else odd_zstd_frame])
    frame = compress(codec, records) if write is None else write(dice, records)
    for _ in range(dice.choice((0, 0, 1, 2))):
        frame = damage(dice, frame)
    size = len(records)
    limit = dice.choice((None, None, None, 2 << 20, size, max(0, size - 1), size // BLOCK_SIZE * BLOCK_SIZE, size // 2))
    return packed_batch(plain, codec, frame), limit


def outcome(results: Callable[[], Iterator[object]]) -> list[object]:
    """All results, and the error that ends them."""
    found: list[object] = []
    try:
        found.extend(results())
    except KafkaError as error:
        found.append((type(error), str(error)))
    return found


@cache
def batch_with_large_window() -> RecordBatch:
    plain = batch([(1, None, Random(1).randbytes(20_000) * 15)])
    stream = zstandard.ZstdCompressor().compressobj()
    return packed_batch(plain, ZSTD, stream.compress(plain[HEADER_SIZE:]) + stream.flush())


def outcomes(odd: RecordBatch, limit: int | None) -> dict[str, list[object]]:
    if odd.compression == ZSTD:
        # A context keeps the buffer of earlier frames. Its size decides about a frame that exceeds its own window or
        # size, so the contexts of both ways get the same past.
        batch_with_large_window().check_records()
        list(batch_with_large_window().records())
    return {
        "check": outcome(lambda: iter([repr(odd.check_records(limit))])),
        "search": outcome(lambda: iter([odd.find_timestamp(1003, 0, limit)])),
        "records": outcome(lambda: ((each.offset, each.value) for each in odd.records(limit))),
        "pieces": outcome(lambda: filter(None, decompress_pieces(odd.compression, odd, limit, HEADER_SIZE))),
    }


@EACH_CODEC
@pytest.mark.timeout(3600)
def test_both_ways_give_the_same_results_and_errors(codec: int) -> None:
    require_functions(codec)
    verdicts: Counter[str] = Counter()
    for seed in seeds(1000):
        odd, limit = odd_batch(codec, Random(seed))
        direct = outcomes(odd, limit)
        with libraries_at():
            differing = [name for name, found in outcomes(odd, limit).items() if found != direct[name]]
        assert not differing, f"seed {seed}"
        (verdict,) = direct["check"]
        verdicts[verdict[0].__name__ if isinstance(verdict, tuple) else "accepted"] += 1
    print(verdicts)
    assert len(verdicts) == 4
    assert min(verdicts.values()) > verdicts.total() / 50


@pytest.mark.parametrize("size", [1, BLOCK_SIZE, 900_000])
def test_usual_lz4_frames_do_not_need_the_frame_reader(size: int, monkeypatch: pytest.MonkeyPatch) -> None:
    require_functions(LZ4)
    value = (Random(1).randbytes(100_000) + bytes(800_000))[:size]
    usual = usual_batch(LZ4, value)
    monkeypatch.delattr(lz4.frame, "decompress_chunk")
    assert usual.check_records().count == 1
    assert [each.value for each in usual.records()] == [value]


@EACH_CODEC
def test_check_of_a_large_batch_makes_no_pieces(codec: int) -> None:
    require_functions(codec)
    usual = usual_batch(codec, Random(1).randbytes(30_000) * 30)
    usual.check_records()
    tracemalloc.start()
    try:
        usual.check_records()
        assert tracemalloc.get_traced_memory()[1] < decompression.PIECE_SIZE / 2
    finally:
        tracemalloc.stop()


@EACH_CODEC
def test_threads_check_valid_and_damaged_batches_at_the_same_time(codec: int) -> None:
    def is_accepted(seed: int) -> bool:
        """Each second batch lacks the last byte of its records."""
        plain = plain_batch(Random(seed))
        checked = packed_batch(plain, codec, compress(codec, plain[HEADER_SIZE : len(plain) - seed % 2]))
        return isinstance(outcome(lambda: iter([checked.check_records().count]))[0], int)

    with ThreadPoolExecutor(3) as threads:
        assert list(threads.map(is_accepted, range(200))) == [True, False] * 100


@EACH_CODEC
@pytest.mark.parametrize("path", ["/no/such/file.so", compression.__file__, decompression.__file__])
def test_readers_of_the_package_do_the_work_without_the_functions(codec: int, path: str) -> None:
    value = Random(1).randbytes(30_000) * 30
    usual = usual_batch(codec, value)
    with libraries_at(path):
        assert not has_functions(codec)
        assert usual.check_records().count == 1
        assert [each.value for each in usual.records()] == [value]


@pytest.mark.skipif(sys.platform != "linux", reason="only the wheels for Linux are known to export them")
@EACH_CODEC
def test_the_package_exports_the_functions(codec: int) -> None:
    """A new version that hides them would silently cost speed, and skip the tests above."""
    script = f"from kstore._native.codec_functions import has_functions; assert has_functions({codec})"
    subprocess.run([sys.executable, "-c", script], check=True)


def test_functions_of_zstd_are_not_mixed_with_a_global_copy() -> None:
    if (library := find_library("zstd")) is None:
        pytest.skip("the system has no libzstd")
    script = f"""if True:
        import ctypes
        from kstore._native.codec_functions import has_functions
        ctypes.CDLL({library!r}, ctypes.RTLD_GLOBAL)
        assert not has_functions({ZSTD})
    """
    subprocess.run([sys.executable, "-c", script], check=True)


@pytest.mark.skipif(sys.platform != "linux", reason="it reads /proc")
def test_zstd_decoder_does_not_keep_a_very_large_window() -> None:
    def mapped_bytes() -> int:
        return int(Path("/proc/self/statm").read_text().split()[0]) * PAGESIZE

    require_functions(ZSTD)
    plain = batch([(1, None, Random(1).randbytes(600_000))])
    parameters = zstandard.ZstdCompressionParameters(window_log=27)
    stream = zstandard.ZstdCompressor(compression_params=parameters).compressobj()
    packed = packed_batch(plain, ZSTD, stream.compress(plain[HEADER_SIZE:]) + stream.flush())
    before = mapped_bytes()
    assert packed.check_records().count == 1
    assert mapped_bytes() - before < 2**26
