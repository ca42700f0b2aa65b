"""Compressed data from a seed: the framings of real clients, odd ones, and damage to both."""

import gzip
import struct
import zlib
from contextlib import suppress
from random import Random

import lz4.frame
import snappy
import zstandard
from zlib_ng import zlib_ng

from kstore._native.compression import XERIAL_HEADER
from kstore._native.compression_types import GZIP, LZ4, SNAPPY, ZSTD

# Around the sizes at which a reader takes another way.
SIZES = (0, 1, 30, 600, 600, 600, 3000, 20_000, 65_536, 65_537, 131_073, 262_144, 300_000)


def content(dice: Random) -> bytes:
    size = dice.choice(SIZES)
    pattern = dice.randbytes(dice.choice((1, 40, 2000, size + 1)))
    return (pattern * (size // len(pattern) + 1))[:size]


def gzip_member(dice: Random, data: bytes) -> bytes:
    return gzip.compress(data, dice.choice((0, 1, 6)), mtime=0)


def snappy_stream(dice: Random, data: bytes) -> bytes:
    if dice.random() < 0.3:
        return bytes(snappy.compress(data))
    size = dice.choice((1000, 32 * 1024))
    blocks = (snappy.compress(data[start : start + size]) for start in range(0, len(data), size))
    return XERIAL_HEADER + b"".join(len(block).to_bytes(4, "big") + block for block in blocks)


def lz4_frame(dice: Random, data: bytes) -> bytes:
    flags = {name: dice.random() < 0.3 for name in ("block_linked", "store_size", "content_checksum", "block_checksum")}
    size = dice.choice((lz4.frame.BLOCKSIZE_MAX64KB, lz4.frame.BLOCKSIZE_MAX4MB))
    return bytes(lz4.frame.compress(data, block_size=size, **flags))


def zstd_frame(dice: Random, data: bytes) -> bytes:
    if dice.random() < 0.1:
        return bytes([0x50 + dice.randrange(16)]) + b"\x2a\x4d\x18" + len(data).to_bytes(4, "little") + data
    compressor = zstandard.ZstdCompressor(level=1, write_checksum=dice.random() < 0.3)
    if dice.random() < 0.3:
        return compressor.compress(data)
    stream = compressor.compressobj()
    packed = stream.compress(data)
    if dice.random() < 0.5:  # Java's producer flushes before it closes, which adds an empty block
        packed += stream.flush(zstandard.COMPRESSOBJ_FLUSH_BLOCK)
    return packed + stream.flush()


WRITERS = {GZIP: gzip_member, SNAPPY: snappy_stream, LZ4: lz4_frame, ZSTD: zstd_frame}


def damage(dice: Random, packed: bytes) -> bytes:
    """Headers and trailers get most of the damage, because the readers judge those themselves."""
    size = len(packed)
    at = dice.choice((dice.randint(0, size), dice.randint(0, min(size, 24)), dice.randint(max(size - 10, 0), size)))
    before, after, noise = packed[:at], packed[at:], dice.randbytes(dice.randint(1, 5))
    flipped = bytes(byte ^ 1 << dice.randrange(8) for byte in after[:1]) + after[1:]
    ends = (b"", flipped, flipped, noise + after, noise + after[len(noise) :], after[1:], after + noise, after + before)
    return before + dice.choice(ends)


def odd_input(codec: int, dice: Random) -> bytes:
    packed = b"".join(WRITERS[codec](dice, content(dice)) for _ in range(dice.choice((1, 1, 1, 2, 3))))
    for _ in range(dice.choice((0, 1, 1, 2))):
        packed = damage(dice, packed)
    return packed


def gzip_header(dice: Random) -> bytes:
    """With any of the optional fields, and rarely with a reserved flag (RFC 1952, 2.3)."""
    flags = dice.randrange(256 if dice.random() < 0.1 else 32)
    fields = {4: b"\x02\0ab", 8: b"name\0", 16: b"comment\0"}
    header = b"\x1f\x8b\x08" + bytes([flags]) + dice.randbytes(6) + b"".join(fields[b] for b in fields if flags & b)
    return header + (struct.pack("<H", zlib.crc32(header) & 0xFFFF ^ (dice.random() < 0.1)) if flags & 2 else b"")


def odd_deflate(dice: Random) -> bytes:
    """A gzip member with flipped bits, often in its Huffman tables.

    Its trailer fits the content that kstore's library makes of it. Otherwise the checksum would hide that this library
    accepts an invalid stream.
    """
    letters = dice.randbytes(dice.choice((1, 2, 5, 40, 256)))
    words = [bytes(dice.choices(letters, k=dice.randint(1, 12))) for _ in range(dice.choice((1, 4, 40)))]
    text = b"".join(dice.choices(words, k=dice.choice((0, 3, 30, 300)))) * dice.choice((1, 1, 1, 40))
    writer = zlib.compressobj(dice.randint(0, 9), wbits=-15, memLevel=dice.choice((1, 8)), strategy=dice.randrange(5))
    stream = bytearray(writer.compress(text) + writer.flush())
    for _ in range(dice.choice((1, 1, 2, 3))):
        stream[dice.randrange(min(len(stream), dice.choice((8, 60, len(stream)))))] ^= 1 << dice.randrange(8)
    reader = zlib_ng.decompressobj(-15)
    with suppress(zlib_ng.error):
        text = reader.decompress(stream)
        del stream[len(stream) - len(reader.unused_data) :]
    return gzip_header(dice) + stream + struct.pack("<II", zlib.crc32(text), len(text))
