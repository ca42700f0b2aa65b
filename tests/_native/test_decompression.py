"""The native readers beside plain ones that have no pieces, no budget and no reused contexts."""

import os
import platform
import subprocess
import sys
import time
import zlib
from collections import Counter
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from random import Random

import lz4.frame
import pytest
import snappy
import zstandard

from kstore._native.batches.batch import RecordBatch
from kstore._native.compression import XERIAL_HEADER, compress
from kstore._native.compression_types import COMPRESSION_NAMES, GZIP, LZ4, SNAPPY, ZSTD
from kstore._native.decompression import decompress, decompress_pieces
from kstore.errors import DecompressionError, DecompressionLimitError
from tests._native.odd_compressed import odd_deflate, odd_input
from tests.judge.wire_client import batch

EACH_CODEC = pytest.mark.parametrize("codec", [GZIP, SNAPPY, LZ4, ZSTD], ids=COMPRESSION_NAMES.__getitem__)
SEEDS = 600
FREE_PARTS = 1024  # as in decompression.pyx
XERIAL_MAGIC = XERIAL_HEADER[:8]
REFUSALS = (ValueError, RuntimeError, zlib.error, snappy.UncompressError, zstandard.ZstdError)


def require(condition: object) -> None:
    if not condition:
        raise ValueError


def plain_gzip(data: bytes) -> bytes:
    member = zlib.decompressobj(wbits=31)
    content = member.decompress(data)
    require(member.eof)
    return content + (plain_gzip(member.unused_data) if member.unused_data.startswith(b"\x1f\x8b\x08") else b"")


def plain_snappy_block(block: bytes) -> bytes:
    require(block and min(block[:4]) < 0x80)  # the library would allocate the 256 MiB or more that the block declares
    return bytes(snappy.uncompress(block))


def plain_snappy(data: bytes) -> bytes:
    if not data.startswith(XERIAL_MAGIC):
        return plain_snappy_block(data)
    require(len(data) >= len(XERIAL_HEADER))
    blocks = []
    while len(data) >= 4:
        end = len(XERIAL_HEADER)
        if not data.startswith(XERIAL_MAGIC):
            end = 4 + int.from_bytes(data[:4], "big")
            require(end <= len(data))
            blocks.append(plain_snappy_block(data[4:end]))
        data = data[end:]
    return b"".join(blocks)


def plain_lz4(data: bytes) -> bytes:
    require(not lz4.frame.get_frame_info(data)["block_linked"])
    frame = lz4.frame.LZ4FrameDecompressor()
    content = frame.decompress(data)
    require(frame.eof)
    return bytes(content)


def plain_zstd(data: bytes) -> bytes:
    if not data:
        return b""
    frame = zstandard.ZstdDecompressor().decompressobj()
    content = frame.decompress(data)
    require(frame.eof)
    return content + plain_zstd(frame.unused_data)


PLAIN_READERS = {GZIP: plain_gzip, SNAPPY: plain_snappy, LZ4: plain_lz4, ZSTD: plain_zstd}


def seeds(count: int) -> Iterator[int]:
    """KSTORE_FUZZ_MINUTES makes each test search for that time, from KSTORE_FUZZ_SEED on."""
    seed = first = int(os.environ.get("KSTORE_FUZZ_SEED", "0"))
    deadline = time.monotonic() + 60 * float(os.environ.get("KSTORE_FUZZ_MINUTES", "0"))
    while seed < first + count or time.monotonic() < deadline:
        yield seed
        seed += 1


def compare(codec: int, seed: int) -> bool:
    return is_accepted(codec, odd_input(codec, Random(seed)), seed)


def is_accepted(codec: int, data: bytes, seed: int) -> bool:
    """Fails if the plain reader disagrees."""
    try:
        expected = PLAIN_READERS[codec](data)
    except REFUSALS:
        try:
            decompress(codec, data)
        except DecompressionError:
            return False
        pytest.fail(f"seed {seed}: only the plain reader refuses the data")
    assert decompress(codec, data) == expected, f"seed {seed}"
    try:
        assert decompress(codec, data, len(expected)) == expected, f"seed {seed}"
    except DecompressionLimitError as error:
        # A limit on the size implies one on the number of parts, which the plain readers lack.
        if "too many parts" not in str(error) or len(data) <= FREE_PARTS:
            raise
    if expected:
        with pytest.raises(DecompressionLimitError):
            decompress(codec, data, len(expected) - 1)
    return True


@EACH_CODEC
def test_odd_and_damaged_data_are_judged_as_by_a_plain_reader(codec: int) -> None:
    """Two threads share the idle contexts, which earlier inputs have left in any state."""
    with ThreadPoolExecutor(2) as threads:
        accepted = sum(threads.map(compare, [codec] * SEEDS, range(SEEDS)))
    assert SEEDS / 5 < accepted < SEEDS * 4 / 5


@pytest.mark.parametrize("frame", ["28b52ffd200003800000", "28b52ffd240001000000000000"], ids=["content", "checksum"])
def test_zstd_frame_that_declares_no_content_is_checked_too(frame: str) -> None:
    assert not is_accepted(ZSTD, bytes.fromhex(frame), 0)


@pytest.mark.timeout(3600)
def test_fuzzed_data_of_all_codecs_are_judged_as_by_a_plain_reader() -> None:
    verdicts = Counter(compare(codec, SEEDS + seed) for seed in seeds(20) for codec in PLAIN_READERS)
    print(verdicts)
    assert len(verdicts) == 2


@pytest.mark.timeout(3600)
def test_fuzzed_deflate_streams_are_judged_as_by_zlib() -> None:
    verdicts = Counter(is_accepted(GZIP, odd_deflate(Random(seed)), seed) for seed in seeds(5000))
    print(verdicts)
    assert min(verdicts[True], verdicts[False]) > verdicts.total() / 20


@pytest.mark.skipif(platform.libc_ver()[0] != "glibc" or "LD_PRELOAD" in os.environ, reason="needs glibc's malloc")
@pytest.mark.parametrize("codec", [GZIP, LZ4, ZSTD], ids=COMPRESSION_NAMES.__getitem__)
def test_pieces_of_large_batches_need_no_new_pages(codec: int) -> None:
    script = f"""if True:
        import resource, sys
        from kstore._native.decompression import decompress_pieces
        data = sys.stdin.buffer.read()
        for _ in range(10):
            before = resource.getrusage(resource.RUSAGE_SELF).ru_minflt
            for piece in decompress_pieces({codec}, data):
                pass
            del piece
        assert resource.getrusage(resource.RUSAGE_SELF).ru_minflt - before < 10
    """
    subprocess.run([sys.executable, "-c", script], input=compress(codec, Random(1).randbytes(900) * 1000), check=True)


@EACH_CODEC
def test_unfinished_readers_do_not_disturb_others(codec: int) -> None:
    contents = [Random(seed).randbytes(1000) * 700 for seed in range(3)]
    readers = [decompress_pieces(codec, compress(codec, content)) for content in contents]
    firsts = [next(reader) for reader in readers]
    del readers[2]
    assert decompress(codec, compress(codec, b"small")) == b"small"
    assert [firsts[index] + b"".join(reader) for index, reader in enumerate(readers)] == contents[:2]


@EACH_CODEC
def test_an_error_ends_the_pieces(codec: int) -> None:
    pieces = decompress_pieces(codec, compress(codec, bytes(100_000)), 10)
    with pytest.raises(DecompressionLimitError):
        next(pieces)
    assert list(pieces) == []


@pytest.mark.parametrize("position", [-1, 4])
def test_a_position_outside_the_buffer_is_refused(position: int) -> None:
    with pytest.raises(ValueError, match="not within"):
        decompress_pieces(GZIP, b"abc", None, position)


@EACH_CODEC
def test_the_check_of_a_small_batch_runs_no_python_of_kstore(codec: int) -> None:
    small = RecordBatch(batch([(1, b"key", b"value" * 40)] * 3, codec=COMPRESSION_NAMES[codec]))
    assert small.compression == codec
    small.check_records()
    called = []
    sys.setprofile(lambda frame, event, _: called.append(frame.f_code.co_name) if event == "call" else None)
    try:
        small.check_records(1 << 20)
    finally:
        sys.setprofile(None)
    assert called == (["uncompress"] if codec == SNAPPY else [])  # python-snappy's wrapper


def test_importing_the_readers_imports_no_library() -> None:
    script = "import sys, kstore._native.decompression; assert not {'lz4', 'snappy', 'zstandard'} & set(sys.modules)"
    subprocess.run([sys.executable, "-c", script], check=True)


@pytest.mark.parametrize(("window_log", "is_reused"), [(21, True), (27, False)])
def test_zstd_context_with_a_large_window_is_not_reused(monkeypatch, window_log: int, is_reused: bool) -> None:
    parameters = zstandard.ZstdCompressionParameters(window_log=window_log, compression_level=1)
    compressor = zstandard.ZstdCompressor(compression_params=parameters).compressobj()
    data = compressor.compress(bytes(4 << 20)) + compressor.flush()
    created, create = [], zstandard.ZstdDecompressor
    monkeypatch.setattr(zstandard, "ZstdDecompressor", lambda: created.append(None) or create())
    for _ in range(40):  # more than the contexts that earlier tests have left
        assert next(iter(decompress_pieces(ZSTD, data)))
    assert (len(created) <= 1) == is_reused
