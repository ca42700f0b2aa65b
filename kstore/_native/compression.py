"""Compresses the records of a batch: gzip, snappy, lz4, zstd, each with a library.

The writers produce what Java reads: xerial framing for snappy (SnappyOutputStream), independent blocks of 64 KiB for
lz4 (Lz4BlockOutputStream.java refuses linked ones). A library is imported when it is first used, because starting a
broker needs none.
"""

import threading
from collections.abc import Callable, Iterable, Iterator
from typing import TYPE_CHECKING, Any, NamedTuple

from kstore._native.compression_types import GZIP, LZ4, NONE, SNAPPY, ZSTD
from kstore.errors import UnsupportedCompressionTypeError

if TYPE_CHECKING:
    import zstandard

Buffer = bytes | bytearray | memoryview

# Kafka's levels when none is configured (CompressionType.java). lz4's "9" means its fast compressor there.
DEFAULT_LEVELS = {GZIP: -1, LZ4: 9, ZSTD: 3}

# Magic, version 1, compatible with version 1 (SnappyCodec of snappy-java).
XERIAL_HEADER = b"\x82SNAPPY\x00" + (1).to_bytes(4, "big") + (1).to_bytes(4, "big")
XERIAL_BLOCK_SIZE = 32 * 1024


def compress(codec: int, data: Buffer, level: int | None = None) -> bytes:
    """Compresses `data` with the given codec. `level` None is Kafka's default; snappy has no levels."""
    if codec == NONE:
        return bytes(data)
    return _codec_of(codec).compress(data, _level(codec, level))


def compress_pieces(codec: int, pieces: Iterable[Buffer], level: int | None = None) -> Iterator[Buffer]:
    """Compresses data that comes in pieces, with little more memory than one piece takes."""
    if codec == NONE:
        return iter(pieces)
    return _codec_of(codec).compress_pieces(pieces, _level(codec, level))


def _level(codec: int, level: int | None) -> int:
    return DEFAULT_LEVELS.get(codec, 0) if level is None else level


class _Codec(NamedTuple):
    compress: Callable[[Buffer, int], bytes]
    compress_pieces: Callable[[Iterable[Buffer], int], Iterator[bytes]]


def _codec_of(codec: int) -> _Codec:
    try:
        return _CODECS[codec]
    except KeyError:
        raise UnsupportedCompressionTypeError(f"compression type {codec} is not known") from None


# gzip


def _compress_gzip(data: Buffer, level: int) -> bytes:
    return b"".join(_compress_gzip_pieces((data,), level))


def _compress_gzip_pieces(pieces: Iterable[Buffer], level: int) -> Iterator[bytes]:
    import zlib

    compressor = zlib.compressobj(level, wbits=31)
    for piece in pieces:
        yield compressor.compress(piece)
    yield compressor.flush()


# snappy


def _compress_snappy(data: Buffer, level: int) -> bytes:
    return b"".join(_compress_snappy_pieces((data,), level))


def _compress_snappy_pieces(pieces: Iterable[Buffer], level: int) -> Iterator[bytes]:
    from snappy import compress as compress_block

    yield XERIAL_HEADER
    for piece in pieces:
        view = memoryview(piece)
        for start in range(0, len(view), XERIAL_BLOCK_SIZE):
            block = compress_block(bytes(view[start : start + XERIAL_BLOCK_SIZE]))
            yield len(block).to_bytes(4, "big") + block


# lz4


def _lz4_options(level: int) -> dict[str, Any]:
    import lz4.frame

    return {
        "compression_level": 0 if level == DEFAULT_LEVELS[LZ4] else max(level, 3),
        "block_size": lz4.frame.BLOCKSIZE_MAX64KB,
        "block_linked": False,
    }


def _compress_lz4(data: Buffer, level: int) -> bytes:
    import lz4.frame

    compressed: bytes = lz4.frame.compress(data, store_size=False, **_lz4_options(level))
    return compressed


def _compress_lz4_pieces(pieces: Iterable[Buffer], level: int) -> Iterator[bytes]:
    import lz4.frame

    compressor = lz4.frame.LZ4FrameCompressor(**_lz4_options(level))
    yield compressor.begin()
    for piece in pieces:
        yield compressor.compress(piece)
    yield compressor.flush()


# zstd

# Each thread reuses its zstd contexts, because one costs 10 to 40 us to make and serves one operation at a time.
_contexts = threading.local()


def _zstd_compressor(level: int) -> "zstandard.ZstdCompressor":
    import zstandard

    compressors: dict[int, zstandard.ZstdCompressor] = _contexts.__dict__.setdefault("compressors", {})
    if level not in compressors:
        compressors[level] = zstandard.ZstdCompressor(level=level)
    return compressors[level]


def _compress_zstd(data: Buffer, level: int) -> bytes:
    return _zstd_compressor(level).compress(data)


def _compress_zstd_pieces(pieces: Iterable[Buffer], level: int) -> Iterator[bytes]:
    compressor = _zstd_compressor(level).compressobj()
    for piece in pieces:
        yield compressor.compress(piece)
    yield compressor.flush()


_CODECS: dict[int, _Codec] = {
    GZIP: _Codec(_compress_gzip, _compress_gzip_pieces),
    SNAPPY: _Codec(_compress_snappy, _compress_snappy_pieces),
    LZ4: _Codec(_compress_lz4, _compress_lz4_pieces),
    ZSTD: _Codec(_compress_zstd, _compress_zstd_pieces),
}
