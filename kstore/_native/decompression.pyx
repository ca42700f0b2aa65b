"""Decompresses the records of a batch: gzip, snappy, lz4, zstd, each with a library.

The input is not trusted. Output comes in pieces, so memory stays small whatever the ratio is: 1 MB of equal records
can be several GB. A caller that must not work for long sets `max_bytes`. A small batch is one piece, from one call of
its library.

The check of a whole batch needs no pieces. For usual lz4 frames it calls the library's C function with one release of
the GIL, through one buffer that stays in the processor's cache (`walk_directly`). With zstd that saves no time.

The readers accept what Kafka's readers accept, including bytes behind the end of gzip, snappy and lz4 data. A library
is imported when it is first used, because starting a broker needs none.
"""

cimport cython
from cpython.buffer cimport PyBUF_SIMPLE, PyBuffer_FillInfo, PyBuffer_Release, PyObject_GetBuffer
from cpython.bytes cimport PyBytes_AS_STRING, PyBytes_FromStringAndSize
from cpython.mem cimport PyMem_RawFree, PyMem_RawMalloc
from cpython.pycapsule cimport PyCapsule_GetPointer
from cpython.pyport cimport PY_SSIZE_T_MAX
from libc.stdint cimport int64_t, uint8_t, uint32_t
from libc.string cimport memcmp

from kstore._native.codec_functions cimport find_lz4
from kstore._native.libkstore cimport (
    KS_LZ4_BLOCK_SIZE,
    KS_LZ4_HEADER_SIZE,
    ks_load32,
    ks_lz4_feed,
    ks_lz4_frame,
    ks_lz4_open,
    ks_lz4_read,
    ks_records_walk,
)

from kstore._native.compression import XERIAL_HEADER
from kstore._native.compression_types import COMPRESSION_NAMES, GZIP, LZ4, NONE, SNAPPY, ZSTD
from kstore._native.heap import keep_freed_pieces
from kstore.common.late_imports import load
from kstore.errors import DecompressionError, DecompressionLimitError, UnsupportedCompressionTypeError

cdef extern from "Python.h":
    ctypedef struct PyVarObject
    void Py_SET_SIZE(PyVarObject *instance, Py_ssize_t size)

PIECE_SIZE = 256 * 1024  # size of one output piece

cdef enum:
    # Frames, members and blocks cost about a microsecond each, even when they are empty. A caller with a limit on bytes
    # therefore has one on parts too: FREE_PARTS, and one more for each BYTES_PER_PART that it allows.
    FREE_PARTS = 1024
    BYTES_PER_PART = 32 * 1024

cdef object zlib = None, snappy = None, lz4_frame = None, zstandard = None

# Contexts are reused, because one for zstd costs 10 to 40 us to make. A reader takes its context out of the list,
# because a context serves one operation at a time.
cdef list idle_lz4_contexts = [], idle_zstd_contexts = []

keep_freed_pieces(8 * PIECE_SIZE)


def decompress(codec, data, max_bytes=None):
    """Decompresses `data` in one piece. Raises as decompress_pieces."""
    if codec != NONE:
        return b"".join(decompress_pieces(codec, data, max_bytes))
    if max_bytes is not None and len(data) > max_bytes:
        raise too_large(max_bytes)
    return data


def decompress_pieces(codec, data, max_bytes=None, Py_ssize_t position=0):
    """An iterator that decompresses `data` from `position` on, in pieces of about PIECE_SIZE.

    The iterator raises DecompressionError for data that are damaged or incomplete, DecompressionLimitError for more
    than `max_bytes` or very many tiny parts, and UnsupportedCompressionTypeError for an unknown codec.
    """
    cdef _Reader reader = new_reader(codec)
    reader.codec = codec
    reader.input = _Input.__new__(_Input)
    reader.input.bind(data, position)
    reader.start_budget(max_bytes)
    return reader


def walk_directly(_Reader reader not None, walk):
    """Feeds all the content of a new `decompress_pieces` to `walk`, which is a capsule of a `ks_records_walk`.

    False for other codecs, unusual frames and any fault. Both are then unchanged, and the pieces give the verdict.
    Raises DecompressionLimitError where they would.
    """
    return reader.walk(<ks_records_walk *> PyCapsule_GetPointer(walk, "ks_records_walk"))


cdef _Reader new_reader(object codec):
    if codec == LZ4:
        return _Lz4Reader.__new__(_Lz4Reader)
    if codec == ZSTD:
        return _ZstdReader.__new__(_ZstdReader)
    if codec == SNAPPY:
        return _SnappyReader.__new__(_SnappyReader)
    if codec == GZIP:
        return _GzipReader.__new__(_GzipReader)
    return _Reader.__new__(_Reader)


cdef object too_large(object max_bytes):
    return DecompressionLimitError(f"records decompress to more than {max_bytes} bytes")


@cython.final
@cython.no_gc
@cython.freelist(4)
cdef class _Input:
    """The compressed bytes. As a buffer it has the selected range, so a library gets that without a new object."""

    cdef Py_buffer view
    cdef const uint8_t *data
    cdef Py_ssize_t size
    cdef Py_ssize_t selected_position
    cdef Py_ssize_t selected_end

    def __dealloc__(self):
        PyBuffer_Release(&self.view)

    def __getbuffer__(self, Py_buffer *view, int flags):
        cdef Py_ssize_t size = self.selected_end - self.selected_position
        PyBuffer_FillInfo(view, self, <void *> (self.data + self.selected_position), size, 1, flags)

    cdef int bind(self, object buffer, Py_ssize_t position) except -1:
        PyObject_GetBuffer(buffer, &self.view, PyBUF_SIMPLE)
        if not 0 <= position <= self.view.len:
            raise ValueError(f"position {position} is not within a buffer of {self.view.len} bytes")
        self.data = <const uint8_t *> self.view.buf + position
        self.size = self.view.len - position
        return 0

    cdef _Input select(self, Py_ssize_t position, Py_ssize_t end):
        assert 0 <= position <= end <= self.size
        self.selected_position = position
        self.selected_end = end
        return self

    cdef bint has_at(self, Py_ssize_t position, const char *magic, Py_ssize_t size) noexcept:
        return size <= self.size - position and memcmp(self.data + position, magic, size) == 0

    cdef uint32_t little_endian(self, Py_ssize_t position, int size) noexcept:
        """The caller has checked that the bytes are there."""
        cdef uint32_t number = 0
        cdef int index
        for index in range(size):
            number |= <uint32_t> self.data[position + index] << 8 * index
        return number


@cython.no_gc
cdef class _Reader:
    """The iteration and its budget of bytes and parts. Each codec has a subclass."""

    cdef object codec
    cdef _Input input
    cdef Py_ssize_t position  # of the first byte that the library has not got yet
    cdef bint has_ended
    cdef object max_bytes  # None means no limit
    cdef Py_ssize_t piece_size
    cdef Py_ssize_t bytes_left
    cdef Py_ssize_t parts_left

    def __iter__(self):
        return self

    def __next__(self):
        if self.has_ended:
            raise StopIteration
        self.has_ended = True  # an error ends the iteration too
        cdef bytes piece = self.read_piece()
        if piece is None:
            raise StopIteration
        self.reserve(len(piece))
        self.bytes_left -= len(piece)
        self.has_ended = False
        return piece

    cdef bytes read_piece(self):
        """The next piece, which may be empty. None at the end."""
        raise UnsupportedCompressionTypeError(f"compression type {self.codec} is not known")

    cdef bint walk(self, ks_records_walk *walk) except -1:
        return False

    cdef int start_budget(self, object max_bytes) except -1:
        self.max_bytes = max_bytes
        self.piece_size = PIECE_SIZE
        self.bytes_left = self.parts_left = PY_SSIZE_T_MAX
        if max_bytes is not None:
            self.bytes_left = max_bytes
            self.parts_left = FREE_PARTS + self.bytes_left // BYTES_PER_PART
        return 0

    cdef int begin_part(self) except -1:
        self.parts_left -= 1
        if self.parts_left < 0:
            raise DecompressionLimitError("compressed records are cut into too many parts")
        return 0

    cdef Py_ssize_t next_piece_size(self) noexcept:
        """Up to one byte above the limit, to detect larger output."""
        return self.bytes_left + 1 if self.bytes_left < self.piece_size else self.piece_size

    cdef int reserve(self, int64_t size) except -1:
        if size > self.bytes_left:
            raise too_large(self.max_bytes)
        return 0

    cdef object damaged(self, object why):
        return DecompressionError(f"{COMPRESSION_NAMES[self.codec]} data: {why}")


# gzip

cdef const char *GZIP_MEMBER = b"\x1f\x8b\x08"  # magic and the only method, deflate

cdef enum:
    GZIP_MEMBER_SIZE = 3
    GZIP_WINDOW_BITS = 31  # 32 KiB, with a gzip header
    # The size of one input piece. It is limited because the library copies unread input.
    INPUT_SIZE = 64 * 1024
    # Each later member starts with a small input piece. Many tiny members would otherwise copy 64 KiB each.
    FIRST_INPUT_SIZE = 1024


@cython.final
@cython.no_gc
cdef class _GzipReader(_Reader):
    """One or more members. Bytes behind them that begin no member are padding (GZIPInputStream.readTrailer).

    zlib-ng is twice as fast as zlib. It must refuse the same data, because consumers read the batch with zlib.
    """

    cdef object member  # None between members
    cdef Py_ssize_t input_size

    cdef bytes read_piece(self):
        if self.member is None:
            if self.position > 0 and not self.input.has_at(self.position, GZIP_MEMBER, GZIP_MEMBER_SIZE):
                return None
            self.begin_member()
        try:
            piece = self.member.decompress(self.next_input(), self.next_piece_size())
        except zlib.error as error:
            raise self.damaged(error) from error
        if self.member.eof:
            self.position -= len(self.member.unused_data)
            self.member = None
        elif not (piece or self.member.unconsumed_tail or self.position < self.input.size):
            raise self.damaged("they end too early")
        return piece

    cdef int begin_member(self) except -1:
        global zlib
        if zlib is None:
            load("zlib_ng.zlib_ng")
            from zlib_ng import zlib_ng as zlib
        if self.input.size == 0:
            raise self.damaged("there are none")
        self.begin_part()
        self.member = zlib.decompressobj(GZIP_WINDOW_BITS)
        self.input_size = FIRST_INPUT_SIZE if self.position else INPUT_SIZE
        return 0

    cdef object next_input(self):
        cdef Py_ssize_t position = self.position
        unread = self.member.unconsumed_tail
        if unread:
            return unread
        self.position = min(position + self.input_size, self.input.size)
        self.input_size = min(4 * self.input_size, INPUT_SIZE)
        return self.input.select(position, self.position)


# snappy

cdef bytes XERIAL = XERIAL_HEADER

cdef enum:
    XERIAL_MAGIC_SIZE = 8
    XERIAL_LENGTH_SIZE = 4  # before each block
    SNAPPY_LENGTH_MAX_SIZE = 5  # a varint at the start of a block


@cython.final
@cython.no_gc
cdef class _SnappyReader(_Reader):
    """Blocks in xerial framing, or one raw block as clients like librdkafka send it."""

    cdef bytes read_piece(self):
        cdef int64_t size
        if self.position == 0:
            if not self.has_xerial_magic():
                return self.read_block(self.input.size)
            if self.input.size < len(XERIAL):
                raise self.damaged("the xerial header is truncated")
            self.position = len(XERIAL)
        while self.has_xerial_magic():  # the header of a concatenated stream
            self.begin_part()
            self.position += len(XERIAL)
        # Ignore trailing bytes that are too few for a block's size field (SnappyInputStream.hasNextChunk).
        if self.input.size - self.position < XERIAL_LENGTH_SIZE:
            return None
        size = <uint32_t> ks_load32(self.input.data + self.position)
        self.position += XERIAL_LENGTH_SIZE
        if size > self.input.size - self.position:
            raise self.damaged(f"a block of {size} bytes, {self.input.size - self.position} are there")
        return self.read_block(size)

    cdef bint has_xerial_magic(self) except -1:
        return self.input.has_at(self.position, XERIAL, XERIAL_MAGIC_SIZE)

    cdef bytes read_block(self, Py_ssize_t size):
        global snappy
        if snappy is None:
            load("snappy")
            import snappy
        cdef bytes block = PyBytes_FromStringAndSize(<const char *> self.input.data + self.position, size)
        self.position += size
        self.begin_part()
        # The library allocates what the block declares, so that is checked first.
        self.reserve(self.declared_size(block, size))
        try:
            return snappy.uncompress(block)
        except snappy.UncompressError as error:
            raise self.damaged(error.__cause__ or error) from error

    cdef int64_t declared_size(self, const uint8_t *block, Py_ssize_t size) except -1:
        cdef int64_t declared = 0
        cdef Py_ssize_t index
        for index in range(min(size, SNAPPY_LENGTH_MAX_SIZE)):
            declared |= <int64_t> (block[index] & 0x7F) << 7 * index
            if block[index] < 0x80:
                # Refuse a size that the block cannot reach: the densest element takes 3 bytes and copies 64.
                if 3 * declared > 64 * <int64_t> size:
                    raise self.damaged(f"a block of {size} bytes declares {declared}")
                return declared
        raise self.damaged("a block without a size")


# lz4

cdef const char *LZ4_MAGIC = b"\x04\x22\x4d\x18"

cdef enum:
    LZ4_MAGIC_SIZE = 4  # the flags follow
    LZ4_HEADER_MIN_SIZE = 7
    LZ4_INDEPENDENT_BLOCKS = 0x20
    # The GIL is kept for less input than this, because the work ends before another thread could use it.
    LZ4_GIL_RELEASE_SIZE = 2 * 1024


cdef bytes shortened(bytes piece, Py_ssize_t size):
    """The start of an object that nothing else refers to yet.

    `realloc` would leave holes that are too small for the next piece, so the heap would grow and shrink all the time.
    """
    if size <= len(piece) // 2:
        return piece[:size]
    Py_SET_SIZE(<PyVarObject *> piece, size)
    PyBytes_AS_STRING(piece)[size] = 0
    return piece


@cython.final
@cython.no_gc
cdef class _Lz4Reader(_Reader):
    """One frame; bytes behind it are ignored, as in Kafka.

    The library's block decoder reads the usual frames (`src/ks_lz4.h`). Its frame reader continues with the first piece
    that is unusual or damaged, so the pieces and the errors are the same either way. Linked blocks are refused: no Java
    client reads them (Lz4BlockInputStream.java).
    """

    cdef ks_lz4_frame frame
    cdef object context  # None unless the frame reader is at work
    cdef bint is_at_end

    cdef bytes read_piece(self):
        if self.is_at_end:
            return None
        if self.context is None:
            if (self.position > 0 or self.open_frame()) and (piece := self.decode_blocks()):
                return piece
            self.begin_frame_reader()
        return self.ask_frame_reader()

    cdef bint open_frame(self) except -1:
        return ks_lz4_open(&self.frame, find_lz4(), self.input.data, self.input.data + self.input.size)

    cdef bint walk(self, ks_records_walk *walk) except -1:
        cdef bint is_walked
        if not self.open_frame():
            return False
        cdef uint8_t *buffer = <uint8_t *> PyMem_RawMalloc(KS_LZ4_BLOCK_SIZE)  # The stack of a thread may be smaller.
        if buffer == NULL:
            raise MemoryError()
        if self.input.size < LZ4_GIL_RELEASE_SIZE:
            is_walked = ks_lz4_feed(&self.frame, walk, buffer, self.bytes_left)
        else:
            with nogil:
                is_walked = ks_lz4_feed(&self.frame, walk, buffer, self.bytes_left)
        PyMem_RawFree(buffer)
        return is_walked

    cdef bytes decode_blocks(self):
        """Empty if the piece is left to the frame reader."""
        cdef int64_t size, count = min(self.frame.blocks_left, self.piece_size // KS_LZ4_BLOCK_SIZE)
        cdef bytes piece = PyBytes_FromStringAndSize(NULL, count * KS_LZ4_BLOCK_SIZE)
        cdef uint8_t *out = <uint8_t *> PyBytes_AS_STRING(piece)
        if self.input.size < LZ4_GIL_RELEASE_SIZE:
            size = ks_lz4_read(&self.frame, out, count)
        else:
            with nogil:
                size = ks_lz4_read(&self.frame, out, count)
        if size:
            self.position = self.frame.p - self.input.data
            self.is_at_end = self.frame.blocks_left == 0
        return shortened(piece, size)

    cdef bytes ask_frame_reader(self):
        cdef Py_ssize_t read_size
        unread = self.input.select(self.position, self.input.size)
        try:
            piece, read_size, is_at_end = lz4_frame.decompress_chunk(self.context, unread, self.next_piece_size())
        except RuntimeError as error:
            raise self.damaged(error) from error
        self.position += read_size
        if is_at_end:
            # Only the end of a frame leaves a context ready for the next one.
            idle_lz4_contexts.append(self.context)
            self.context, self.is_at_end = None, True
        elif not piece:
            raise self.damaged("they end too early")
        return piece

    cdef int begin_frame_reader(self) except -1:
        global lz4_frame
        if lz4_frame is None:
            load("lz4.frame")
            import lz4.frame as lz4_frame
        if self.input.size < LZ4_HEADER_MIN_SIZE or not self.input.has_at(0, LZ4_MAGIC, LZ4_MAGIC_SIZE):
            raise self.damaged("no frame begins here")
        if not self.input.data[LZ4_MAGIC_SIZE] & LZ4_INDEPENDENT_BLOCKS:
            raise self.damaged("the blocks of the frame are linked")
        self.context = idle_lz4_contexts.pop() if idle_lz4_contexts else lz4_frame.create_decompression_context()
        if self.position > 0:  # The blocks are independent, so it needs only the header to continue.
            lz4_frame.decompress_chunk(self.context, self.input.select(0, KS_LZ4_HEADER_SIZE))
        return 0


# zstd (RFC 8878, 3.1)

cdef uint32_t ZSTD_MAGIC = 0xFD2FB528U
cdef uint32_t ZSTD_SKIPPABLE = 0x184D2A50U  # and the 15 numbers after it

cdef enum:
    ZSTD_MAGIC_SIZE = 4  # the flags follow, or the size of a skippable frame
    ZSTD_HEADER_MIN_SIZE = 6
    ZSTD_SKIPPABLE_HEADER_SIZE = 8
    ZSTD_HAS_CHECKSUM = 0x04
    ZSTD_CHECKSUM_SIZE = 4
    ZSTD_BLOCK_HEADER_SIZE = 3
    ZSTD_RLE_BLOCK = 1
    ZSTD_BLOCK_MAX = 128 * 1024  # what one block decompresses to at most
    ZSTD_SMALL_FRAME_SIZE = 4 * 1024
    ZSTD_SMALL_CONTENT_SIZE = 64 * 1024
    # A context keeps its window, which may have 128 MiB. The levels up to 19 use at most 8 MiB.
    ZSTD_MAX_IDLE_CONTEXT_SIZE = 10 * 1024 * 1024


@cython.final
@cython.no_gc
cdef class _ZstdReader(_Reader):
    """One or more frames, with or without a content size (zstd-jni streams write none)."""

    cdef object context
    cdef object stream  # of the current frame, if that may be larger than a piece

    def __dealloc__(self):
        if self.context is not None and self.context.memory_size() <= ZSTD_MAX_IDLE_CONTEXT_SIZE:
            idle_zstd_contexts.append(self.context)

    cdef bytes read_piece(self):
        global zstandard
        if zstandard is None:
            load("zstandard")
            import zstandard
        if self.context is None:
            self.context = idle_zstd_contexts.pop() if idle_zstd_contexts else zstandard.ZstdDecompressor()
        try:
            while self.stream is not None or self.position < self.input.size:
                piece = self.begin_frame() if self.stream is None else self.read_stream()
                if piece is not None:
                    return piece
        except zstandard.ZstdError as error:
            raise self.damaged(error) from error
        return None

    cdef bytes begin_frame(self):
        """The content of a small frame. None for a skippable frame, and for one that is read as a stream."""
        cdef Py_ssize_t start = self.position
        cdef uint32_t magic = self.input.little_endian(start, ZSTD_MAGIC_SIZE) if self.has(ZSTD_MAGIC_SIZE) else 0
        self.begin_part()
        if magic >> 4 == ZSTD_SKIPPABLE >> 4 and self.has(ZSTD_SKIPPABLE_HEADER_SIZE):
            self.skip(<int64_t> self.input.little_endian(start + ZSTD_MAGIC_SIZE, 4) + ZSTD_SKIPPABLE_HEADER_SIZE)
            return None
        if magic != ZSTD_MAGIC or not self.has(ZSTD_HEADER_MIN_SIZE):
            raise self.damaged("no frame begins here")
        cdef int64_t most = self.skip_frame()
        frame = self.input.select(start, self.position)
        declared = zstandard.frame_content_size(frame)
        # A frame that declares more than the limit is not refused yet, because a search may end early.
        if declared > most:
            raise self.damaged(f"a frame of at most {most} bytes declares {declared}")
        # The call for one frame believes a declared size of 0, and would check neither blocks nor checksum.
        if most > self.piece_size or declared == 0:
            self.stream = self.context.stream_reader(frame)
            return None
        if self.position - start <= ZSTD_SMALL_FRAME_SIZE:
            # Without a content size the library allocates the whole bound. From 128 KiB on, malloc may use mmap for
            # that, which costs more than a small frame does. So a lower bound is tried first.
            try:
                return self.context.decompress(frame, ZSTD_SMALL_CONTENT_SIZE)
            except zstandard.ZstdError:
                pass
        return self.context.decompress(frame, most)

    cdef bytes read_stream(self):
        piece = self.stream.read(self.next_piece_size())
        if piece:
            return piece
        self.stream = None
        return None

    cdef int64_t skip_frame(self) except -1:
        """Goes to the end of the frame, and returns its maximum content size.

        The streaming reader takes a cut frame for a whole one, so the outline is followed here.
        """
        cdef bint has_checksum = self.input.data[self.position + ZSTD_MAGIC_SIZE] & ZSTD_HAS_CHECKSUM
        cdef bint is_last = False
        cdef uint32_t header
        cdef int64_t most = 0
        self.position += <Py_ssize_t> zstandard.frame_header_size(self.input.select(self.position, self.input.size))
        while not is_last:
            self.begin_part()
            self.skip(ZSTD_BLOCK_HEADER_SIZE)
            header = self.input.little_endian(self.position - ZSTD_BLOCK_HEADER_SIZE, ZSTD_BLOCK_HEADER_SIZE)
            is_last = header & 1
            self.position += 1 if header >> 1 & 3 == ZSTD_RLE_BLOCK else header >> 3  # the next skip checks this
            most += ZSTD_BLOCK_MAX
        self.skip(ZSTD_CHECKSUM_SIZE if has_checksum else 0)
        return most

    cdef bint has(self, int64_t size) noexcept:
        return size <= self.input.size - self.position

    cdef int skip(self, int64_t size) except -1:
        if not self.has(size):
            raise self.damaged("they end too early")
        self.position += size
        return 0
