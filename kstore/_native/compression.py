"""The codecs of record batches: gzip, snappy, lz4, zstd, each from a library.

The input is not trusted. Output comes in pieces, so memory stays small whatever the ratio is: 1 MB of equal records
can be several GB. A caller that must not work for long sets `max_bytes`.

The readers accept what Kafka's readers accept, including bytes behind the end of gzip, snappy and lz4 data. The
writers produce what Java reads: xerial framing for snappy (SnappyOutputStream), independent blocks of 64 KiB for lz4
(Lz4BlockOutputStream.java refuses linked ones). A codec is imported when it is first used, because starting a broker
needs none.
"""

import sys
import threading
from collections.abc import Callable, Iterable, Iterator
from typing import TYPE_CHECKING, Any, NamedTuple

from kstore._native.compression_types import COMPRESSION_NAMES, GZIP, LZ4, NONE, SNAPPY, ZSTD
from kstore.errors import DecompressionError, DecompressionLimitError, UnsupportedCompressionTypeError

if TYPE_CHECKING:
    import zstandard

Buffer = bytes | bytearray | memoryview

# Kafka's levels when none is configured (CompressionType.java). lz4's "9" means its fast compressor there.
DEFAULT_LEVELS = {GZIP: -1, LZ4: 9, ZSTD: 3}

# Magic, version 1, compatible with version 1 (SnappyCodec of snappy-java).
XERIAL_HEADER = b"\x82SNAPPY\x00" + (1).to_bytes(4, "big") + (1).to_bytes(4, "big")
XERIAL_MAGIC_SIZE = 8
XERIAL_BLOCK_SIZE = 32 * 1024

PIECE_SIZE = 256 * 1024  # size of one output piece
FIRST_INPUT_SIZE = 1024
INPUT_SIZE = 64 * 1024  # size of one input piece, because the libraries copy unread input

# Frames, members and blocks cost about a microsecond each, even when they are empty. A caller with a limit on bytes
# therefore has one on parts too: this many, and one more for each 32 KiB that it allows.
FREE_PARTS = 1024


class _Damaged(Exception):
    """The compressed data is invalid."""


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


def decompress(codec: int, data: Buffer, max_bytes: int | None = None) -> Buffer:
    """Decompresses `data` in one piece. Raises as decompress_pieces."""
    if codec == NONE:
        if max_bytes is not None and len(data) > max_bytes:
            raise _too_large(max_bytes)
        return data
    pieces = list(decompress_pieces(codec, data, max_bytes))
    return pieces[0] if len(pieces) == 1 else b"".join(pieces)


def decompress_pieces(codec: int, data: Buffer, max_bytes: int | None = None) -> Iterator[bytes]:
    """Decompresses `data`, and yields pieces of about PIECE_SIZE.

    Raises DecompressionError for data that are damaged or incomplete, DecompressionLimitError for more than
    `max_bytes` or very many tiny parts, and UnsupportedCompressionTypeError for an unknown codec.
    """
    pieces = _codec_of(codec).decompress(data, _Budget(max_bytes))
    try:
        yield from pieces
    except _Damaged as fault:
        raise DecompressionError(f"{COMPRESSION_NAMES[codec]} data: {fault}") from fault.__cause__


class _Codec(NamedTuple):
    compress: Callable[[Buffer, int], bytes]
    compress_pieces: Callable[[Iterable[Buffer], int], Iterator[bytes]]
    decompress: Callable[[Buffer, "_Budget"], Iterator[bytes]]


def _codec_of(codec: int) -> _Codec:
    try:
        return _CODECS[codec]
    except KeyError:
        raise UnsupportedCompressionTypeError(f"compression type {codec} is not known") from None


def _too_large(max_bytes: int) -> DecompressionLimitError:
    return DecompressionLimitError(f"records decompress to more than {max_bytes} bytes")


class _Budget:
    """Remaining bytes and parts of the output. `max_bytes` None means no limit."""

    def __init__(self, max_bytes: int | None) -> None:
        self._max_bytes = max_bytes
        self._left = sys.maxsize if max_bytes is None else max_bytes
        self._parts_left = sys.maxsize if max_bytes is None else FREE_PARTS + max_bytes // XERIAL_BLOCK_SIZE

    def begin_part(self) -> None:
        self._parts_left -= 1
        if self._parts_left < 0:
            raise DecompressionLimitError("compressed records are cut into too many parts")

    def next_piece(self) -> int:
        """Size of the next output piece: up to one byte above the limit, to detect larger output."""
        return min(PIECE_SIZE, self._left + 1)

    def reserve(self, size: int) -> None:
        if size > self._left:
            assert self._max_bytes is not None
            raise _too_large(self._max_bytes)

    def spend(self, piece: bytes) -> bytes:
        self.reserve(len(piece))
        self._left -= len(piece)
        return piece


# gzip

GZIP_MEMBER = b"\x1f\x8b\x08"  # magic and the only method, deflate


def _compress_gzip(data: Buffer, level: int) -> bytes:
    return b"".join(_compress_gzip_pieces((data,), level))


def _compress_gzip_pieces(pieces: Iterable[Buffer], level: int) -> Iterator[bytes]:
    import zlib

    compressor = zlib.compressobj(level, wbits=31)
    for piece in pieces:
        yield compressor.compress(piece)
    yield compressor.flush()


def _decompress_gzip(data: Buffer, budget: _Budget) -> Iterator[bytes]:
    """Decompresses one or more gzip members.

    Bytes behind them that begin no member are padding (GZIPInputStream.readTrailer).
    """
    import zlib

    view = memoryview(data)
    if not view:
        raise _Damaged("there are none")
    position = 0
    while position == 0 or bytes(view[position : position + len(GZIP_MEMBER)]) == GZIP_MEMBER:
        budget.begin_part()
        member = zlib.decompressobj(wbits=31)
        # Start each member with a small input piece, because zlib copies the input after a member. Many tiny members
        # would copy 64 KiB each.
        next_size = FIRST_INPUT_SIZE
        while not member.eof:
            rest: Buffer = member.unconsumed_tail
            if not rest:
                rest = view[position : position + next_size]
                position += len(rest)
                next_size = min(4 * next_size, INPUT_SIZE)
            try:
                piece = member.decompress(rest, budget.next_piece())
            except zlib.error as error:
                raise _Damaged(str(error)) from error
            if not (piece or member.eof or member.unconsumed_tail or position < len(view)):
                raise _Damaged("they end too early")
            yield budget.spend(piece)
        position -= len(member.unused_data)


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


def _decompress_snappy(data: Buffer, budget: _Budget) -> Iterator[bytes]:
    """Decompresses snappy blocks in xerial framing, or one raw block as clients like librdkafka send it."""
    view = memoryview(data)
    if bytes(view[:XERIAL_MAGIC_SIZE]) != XERIAL_HEADER[:XERIAL_MAGIC_SIZE]:
        yield _decompress_block(view, budget)
        return
    position = len(XERIAL_HEADER)
    if len(view) < position:
        raise _Damaged("the xerial header is cut")
    # Ignore trailing bytes that are too few for a block's size field (SnappyInputStream.hasNextChunk).
    while position <= len(view) - 4:
        if bytes(view[position : position + XERIAL_MAGIC_SIZE]) == XERIAL_HEADER[:XERIAL_MAGIC_SIZE]:
            budget.begin_part()
            position += len(XERIAL_HEADER)  # skip the header of a concatenated stream
            continue
        size = int.from_bytes(view[position : position + 4], "big")
        position += 4
        if size > len(view) - position:
            raise _Damaged(f"a block of {size} bytes, {max(0, len(view) - position)} are there")
        yield _decompress_block(view[position : position + size], budget)
        position += size


def _decompress_block(block: memoryview, budget: _Budget) -> bytes:
    from snappy import UncompressError
    from snappy import uncompress as decompress_block

    budget.begin_part()
    # The library allocates what the block declares, so that is checked first.
    budget.reserve(_declared_size(block))
    try:
        return budget.spend(decompress_block(bytes(block)))
    except UncompressError as error:
        raise _Damaged(str(error.__cause__ or error)) from error


def _declared_size(block: memoryview) -> int:
    size = 0
    for i, byte in enumerate(block[:5]):
        size |= (byte & 0x7F) << 7 * i
        if byte < 0x80:
            # Refuse a size that the block cannot reach: the densest element takes 3 bytes and copies 64.
            if 3 * size > 64 * len(block):
                raise _Damaged(f"a block of {len(block)} bytes declares {size}")
            return size
    raise _Damaged("a block without a size")


# lz4

_LZ4_MAGIC = b"\x04\x22\x4d\x18"
_LZ4_INDEPENDENT_BLOCKS = 0x20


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


def _decompress_lz4(data: Buffer, budget: _Budget) -> Iterator[bytes]:
    """Decompresses one lz4 frame; bytes behind it are ignored, as in Kafka.

    Linked blocks are refused: no Java client reads them (Lz4BlockInputStream.java).
    """
    import lz4.frame

    if bytes(data[:4]) != _LZ4_MAGIC or len(data) < 7:
        raise _Damaged("no frame begins here")
    if not data[4] & _LZ4_INDEPENDENT_BLOCKS:
        raise _Damaged("the blocks of the frame are linked")
    view = memoryview(data)
    frame = lz4.frame.LZ4FrameDecompressor()
    position = 0
    while not frame.eof:
        rest = view[position : position + INPUT_SIZE] if frame.needs_input else view[:0]
        position += len(rest)
        try:
            piece = frame.decompress(rest, budget.next_piece())
        except RuntimeError as error:
            raise _Damaged(str(error)) from error
        if not (piece or frame.eof or position < len(view)):
            raise _Damaged("they end too early")
        yield budget.spend(piece)


# zstd

_ZSTD_MAGIC = 0xFD2FB528
_ZSTD_SKIPPABLE = 0x184D2A50  # and the 15 numbers after it
_ZSTD_RLE_BLOCK = 1

_ZSTD_BLOCK_MAX = 128 * 1024  # what one block decompresses to at most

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


def _decompress_zstd(data: Buffer, budget: _Budget) -> Iterator[bytes]:
    """Decompresses one or more zstd frames, with or without a content size (zstd-jni streams write none)."""
    import zstandard

    idle: list[zstandard.ZstdDecompressor] = _contexts.__dict__.setdefault("decompressors", [])
    decompressor = idle.pop() if idle else zstandard.ZstdDecompressor()
    view = memoryview(data)
    position = 0
    try:
        while position < len(view):
            end, most = _zstd_frame(view, position, budget)
            frame = view[position:end]
            declared = -1 if most < 0 else zstandard.frame_content_size(frame)
            # A frame that declares more than the limit is not refused yet, because a search may end early.
            if declared > most:
                raise _Damaged(f"a frame of at most {most} bytes declares {declared}")
            if most < 0:
                pass  # a frame without content
            elif most <= PIECE_SIZE:
                yield budget.spend(decompressor.decompress(frame, max_output_size=most))
            else:
                with decompressor.stream_reader(frame) as reader:
                    while piece := reader.read(budget.next_piece()):
                        yield budget.spend(piece)
            position = end
    except zstandard.ZstdError as error:
        raise _Damaged(str(error)) from error
    finally:
        idle.append(decompressor)


def _zstd_frame(view: memoryview, position: int, budget: _Budget) -> tuple[int, int]:
    """End of the frame and its maximum content size, which is -1 for a skippable frame.

    The streaming reader takes a cut frame for a whole one, so the outline is followed here (RFC 8878, 3.1).
    """
    import zstandard

    budget.begin_part()
    most = 0
    magic = int.from_bytes(view[position : position + 4], "little")
    if magic & ~0xF == _ZSTD_SKIPPABLE and len(view) >= position + 8:
        end = position + 8 + int.from_bytes(view[position + 4 : position + 8], "little")
        most = -1
    elif magic == _ZSTD_MAGIC and len(view) > position + 5:
        has_checksum = view[position + 4] & 0x04
        end = position + zstandard.frame_header_size(view[position:])
        is_last = False
        while not is_last:
            budget.begin_part()
            if end + 3 > len(view):
                raise _Damaged("they end too early")
            header = int.from_bytes(view[end : end + 3], "little")
            is_last = bool(header & 1)
            end += 3 + (1 if header >> 1 & 3 == _ZSTD_RLE_BLOCK else header >> 3)
            most += _ZSTD_BLOCK_MAX
        end += 4 if has_checksum else 0
    else:
        raise _Damaged("no frame begins here")
    if end > len(view):
        raise _Damaged("they end too early")
    return end, most


_CODECS: dict[int, _Codec] = {
    GZIP: _Codec(_compress_gzip, _compress_gzip_pieces, _decompress_gzip),
    SNAPPY: _Codec(_compress_snappy, _compress_snappy_pieces, _decompress_snappy),
    LZ4: _Codec(_compress_lz4, _compress_lz4_pieces, _decompress_lz4),
    ZSTD: _Codec(_compress_zstd, _compress_zstd_pieces, _decompress_zstd),
}
