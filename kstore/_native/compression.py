"""Compresses the records of a batch: gzip, snappy, lz4, zstd, each with a library.

The writers produce what Java reads: xerial framing for snappy (SnappyOutputStream), independent blocks of 64 KiB for
lz4 (Lz4BlockOutputStream.java refuses linked ones). A library is imported when it is first used, because starting a
broker needs none.
"""

import sys
import threading
from collections.abc import Callable, Iterable, Iterator
from functools import lru_cache
from importlib.machinery import PathFinder
from struct import Struct
from typing import Any, NamedTuple

from kstore._native.compression_types import GZIP, LZ4, NONE, SNAPPY, ZSTD
from kstore.common.late_imports import load
from kstore.errors import UnsupportedCompressionTypeError

type Buffer = bytes | bytearray | memoryview
type Compress = Callable[[Buffer], bytes]

# Kafka's levels when none is configured (CompressionType.java). lz4's "9" means its fast compressor there.
DEFAULT_LEVELS = {GZIP: -1, LZ4: 9, ZSTD: 3}

# Magic, version 1, compatible with version 1 (SnappyCodec of snappy-java).
XERIAL_HEADER = b"\x82SNAPPY\x00" + (1).to_bytes(4, "big") + (1).to_bytes(4, "big")
XERIAL_BLOCK_SIZE = 32 * 1024
# zlib finds no matches in so many bytes of its window (MIN_LOOKAHEAD). With them a window has at least 9 bits.
GZIP_LOOKAHEAD_SIZE = 262
WITH_GZIP_HEADER = 16


def compress(codec: int, data: Buffer, level: int | None = None) -> bytes:
    """Compresses `data` with the given codec. `level` None is Kafka's default; snappy has no levels."""
    return compressor_of(codec, level)(data)


@lru_cache(64, typed=True)
def compressor_of(codec: int, level: int | None) -> Compress:
    """Imports the codec's library, and returns a function like `compress` that any thread may call."""
    return bytes if codec == NONE else _codec_of(codec).new_compressor(_level(codec, level))


def compress_pieces(codec: int, pieces: Iterable[Buffer], level: int | None = None) -> Iterator[Buffer]:
    """Compresses data that comes in pieces, with little more memory than one piece takes."""
    if codec == NONE:
        return iter(pieces)
    return _codec_of(codec).compress_pieces(pieces, _level(codec, level))


def lz4_module_path() -> str | None:
    """The compiled module of the package lz4, which contains its C library or links to it."""
    package = _codec_of(LZ4).library
    spec = PathFinder.find_spec(f"{package}._frame", sys.modules[package].__path__)
    return None if spec is None else spec.origin


def _level(codec: int, level: int | None) -> int:
    return DEFAULT_LEVELS.get(codec, 0) if level is None else level


class _Codec(NamedTuple):
    library: str
    new_compressor: Callable[[int], Compress]
    compress_pieces: Callable[[Iterable[Buffer], int], Iterator[bytes]]


def _codec_of(codec: int) -> _Codec:
    if codec not in _CODECS:
        raise UnsupportedCompressionTypeError(f"compression type {codec} is not known")
    load(_CODECS[codec].library)
    return _CODECS[codec]


# gzip


def _gzip_compressor(level: int) -> Compress:
    import zlib

    def compress_gzip(data: Buffer) -> bytes:
        # zlib clears its tables for each call, which takes longer than a small batch does. So they fit the data.
        window_bits = min((len(data) + GZIP_LOOKAHEAD_SIZE).bit_length(), zlib.MAX_WBITS)
        compressor = zlib.compressobj(level, zlib.DEFLATED, WITH_GZIP_HEADER + window_bits, min(window_bits - 6, 8))
        return compressor.compress(data) + compressor.flush()

    return compress_gzip


def _compress_gzip_pieces(pieces: Iterable[Buffer], level: int) -> Iterator[bytes]:
    import zlib

    compressor = zlib.compressobj(level, wbits=WITH_GZIP_HEADER + zlib.MAX_WBITS)
    for piece in pieces:
        yield compressor.compress(piece)
    yield compressor.flush()


# snappy

_pack_size = Struct(">I").pack


def _snappy_compressor(level: int) -> Compress:
    from snappy import compress as compress_block

    def compress_snappy(data: Buffer) -> bytes:
        if not 0 < len(data) <= XERIAL_BLOCK_SIZE:
            return b"".join(_compress_snappy_pieces((data,), level))
        block: bytes = compress_block(data)
        return XERIAL_HEADER + _pack_size(len(block)) + block

    return compress_snappy


def _compress_snappy_pieces(pieces: Iterable[Buffer], level: int) -> Iterator[bytes]:
    from snappy import compress as compress_block

    yield XERIAL_HEADER
    for piece in pieces:
        view = memoryview(piece)
        for start in range(0, len(view), XERIAL_BLOCK_SIZE):
            block = compress_block(bytes(view[start : start + XERIAL_BLOCK_SIZE]))
            yield _pack_size(len(block)) + block


# lz4


def _lz4_options(level: int) -> dict[str, Any]:
    import lz4.frame

    return {
        "compression_level": 0 if level == DEFAULT_LEVELS[LZ4] else max(level, 3),
        "block_size": lz4.frame.BLOCKSIZE_MAX64KB,
        "block_linked": False,
    }


def _lz4_compressor(level: int) -> Compress:
    import lz4.frame

    options = _lz4_options(level)
    own_level, block_size = options["compression_level"], options["block_size"]
    # No checksums, no linked blocks and no stored size. As keywords they would take longer than a small batch does.
    return lambda data: lz4.frame.compress(data, own_level, block_size, False, False, False, False)


def _compress_lz4_pieces(pieces: Iterable[Buffer], level: int) -> Iterator[bytes]:
    import lz4.frame

    compressor = lz4.frame.LZ4FrameCompressor(**_lz4_options(level))
    yield compressor.begin()
    for piece in pieces:
        yield compressor.compress(piece)
    yield compressor.flush()


# zstd


@lru_cache(64, typed=True)
def _zstd_contexts(level: int) -> Any:
    """Each thread reuses its `context`, because one costs 10 to 40 us to make and serves one operation at a time."""
    import zstandard

    class Contexts(threading.local):
        def __init__(self) -> None:
            self.context = zstandard.ZstdCompressor(level=level)

    return Contexts()


def _zstd_compressor(level: int) -> Compress:
    contexts = _zstd_contexts(level)
    return lambda data: contexts.context.compress(data)


def _compress_zstd_pieces(pieces: Iterable[Buffer], level: int) -> Iterator[bytes]:
    compressor = _zstd_contexts(level).context.compressobj()
    for piece in pieces:
        yield compressor.compress(piece)
    yield compressor.flush()


_CODECS: dict[int, _Codec] = {
    GZIP: _Codec("zlib", _gzip_compressor, _compress_gzip_pieces),
    SNAPPY: _Codec("snappy", _snappy_compressor, _compress_snappy_pieces),
    LZ4: _Codec("lz4.frame", _lz4_compressor, _compress_lz4_pieces),
    ZSTD: _Codec("zstandard", _zstd_compressor, _compress_zstd_pieces),
}
