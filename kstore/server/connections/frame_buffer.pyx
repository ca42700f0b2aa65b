"""The receive buffer of a connection. It finds the frames in the bytes, and takes its memory from a shared budget.

A frame is a length (int32, big-endian) and that many bytes: a request header and a body (RequestHeader.json).

    [ handled | frame | frame | part of a frame |      room      ]
              ^ start                           ^ end            ^ capacity

Always true:
- The buffer grows with the bytes that have arrived, not with the length that a frame announces. Only while the pool
  for small frames is strained does it take up to 2 MiB at once (`grown_capacity`).
- The connection receives only when the buffer has no complete frame. So a full buffer always has to grow.
- Only `make_room` and a receive overwrite the bytes of a handled frame, which a request may still borrow. A new
  capacity is a new bytearray, so the borrower keeps the old one.
"""

cimport cython
from cpython.bytearray cimport PyByteArray_AS_STRING
from libc.errno cimport EAGAIN, EINTR, errno
from libc.string cimport memcpy, memmove

from kstore._native.buffer cimport load_u16
from kstore._native.libkstore cimport ks_frame_claim
from kstore.server.connections.memory_budget cimport FIRST_CAPACITY, LARGE, BudgetedBuffer, MemoryBudget, Pool, counted
from kstore.server.connections.sockets cimport receive_from

cdef enum:
    # About sixteen batches of 16 KB. A larger buffer would not stay in the processor's cache.
    READ_AHEAD = 256 * 1024
    # If more than this is missing of a frame, the read ends with the frame. Otherwise the start of the next frame would
    # have to be moved.
    LONG_REMAINDER = 64 * 1024
    API_KEY_BYTES = 2


cdef class EncryptedStream:
    """The methods of a TlsStream for native code, so that a broker without TLS need not load its module."""

    cdef bint has_input(self) noexcept:
        return False

    cpdef Py_ssize_t receive(self, buffer, Py_ssize_t position, Py_ssize_t room) except -2:
        raise NotImplementedError

    cdef int encrypt(self, const char *data, Py_ssize_t size) except -1:
        raise NotImplementedError

    cdef bint flush(self) except -1:
        raise NotImplementedError


@cython.final
cdef class FrameBuffer(BudgetedBuffer):
    """It has no memory before the first `make_room`. The calls for each frame are inline, in `frame_buffer.pxd`."""

    def __cinit__(self, MemoryBudget budget not None, Py_ssize_t max_frame):
        self.budget = budget
        self.max_frame = max_frame

    # The next frame

    cdef int peek_api_key(self, int default) noexcept:
        """The API of the next request, or `default` if its first bytes have not arrived."""
        if self.end - self.start < LENGTH_BYTES + API_KEY_BYTES:
            return default
        return load_u16(self.first_byte() + LENGTH_BYTES)

    cdef str describe_invalid_frame(self):
        """The reason for closing the connection, after `frame_length` has returned KS_ECORRUPT."""
        cdef bytes head = self.first_byte()[:LENGTH_BYTES]
        hint = ""
        if head[0] == 0x16 and head[1] == 3:
            hint = "; it looks like a TLS hello on a plaintext listener"
        elif head[:3].isalpha():
            hint = f"; {head.decode('ascii', 'replace')!r} looks like another protocol"
        return f"frame length {ks_frame_claim(self.first_byte())} is not in [0, {self.max_frame}]{hint}"

    # Receiving

    cdef bint make_room(self) except -1:
        """Moves the content to the front, or grows the buffer. False if it is full and the budget is exhausted."""
        cdef Py_ssize_t held = self.end - self.start
        if self.start > 0 and (self.end == self.capacity or self.start + self.needed_bytes() > self.capacity):
            memmove(PyByteArray_AS_STRING(self.data), PyByteArray_AS_STRING(self.data) + self.start, held)
            self.start, self.end = 0, held
        if self.end < self.capacity and not (self.was_filled and self.capacity < READ_AHEAD):
            return True
        self.was_filled = False
        # Reading ahead is optional, so a refusal by the budget or the system matters only if no room is left.
        try:
            return self.resize(self.grown_capacity()) or self.end < self.capacity
        except MemoryError:
            if self.end == self.capacity:
                raise
            return True

    cdef int wait_for_memory(self, object on_memory) except -1:
        """After `make_room` has failed, calls `on_memory` when it is worth another try."""
        return self.budget.wait(self, self.grown_capacity(), on_memory)

    cdef int receive(self, int fd) except -1:
        """Reads the socket once, after `make_room`. Returns a ReceiveResult."""
        cdef Py_ssize_t room = self.room()
        cdef Py_ssize_t received = receive_from(fd, PyByteArray_AS_STRING(self.data) + self.end, room)
        if received < 0:
            return GOT_NOTHING if errno == EAGAIN or errno == EINTR else GOT_ERROR
        self.end += received
        return GOT_BYTES if received else GOT_END

    cdef int receive_encrypted(self, EncryptedStream tls) except -1:
        """Like `receive`, from a TlsStream. Raises OSError instead of returning GOT_ERROR."""
        cdef Py_ssize_t received = tls.receive(self.data, self.end, self.room())
        if received < 0:
            return GOT_END
        self.end += received
        return GOT_BYTES if received else GOT_NOTHING

    cdef Py_ssize_t room(self) except -1:
        """The number of bytes that the next receive asks for."""
        cdef Py_ssize_t room = self.capacity - self.end, remainder = self.needed_bytes() - (self.end - self.start)
        if room <= 0:
            raise AssertionError(f"no room in a receive buffer of {self.capacity} bytes")
        return remainder if LONG_REMAINDER <= remainder < room else room

    cdef Py_ssize_t needed_bytes(self) noexcept:
        """The size of the next frame with its length field, as far as it is known."""
        if self.end - self.start < LENGTH_BYTES:
            return LENGTH_BYTES
        return LENGTH_BYTES + <Py_ssize_t>ks_frame_claim(self.first_byte())

    cdef Py_ssize_t grown_capacity(self) noexcept:
        """Twice the capacity. Beyond READ_AHEAD the buffer grows only as far as the next frame needs.

        If memory is scarce, a frame takes all that it needs of the small pool, or moves to the large one. Otherwise
        many buffers would grow step by step until the pool is full, and none of their frames could be completed.
        """
        if self.capacity == 0:
            return FIRST_CAPACITY
        if self.capacity <= LARGE and self.needed_bytes() > self.capacity:
            if self.refusal_number or self.budget.small.is_strained():
                return min(self.needed_bytes(), 2 * LARGE)
        if self.capacity < READ_AHEAD:
            return min(self.capacity * 2, READ_AHEAD)
        return max(min(self.capacity * 2, self.needed_bytes()), self.capacity)

    cdef bint resize(self, Py_ssize_t capacity) except -1:
        """Moves the content to a new bytearray of `capacity` bytes. False if the budget is exhausted.

        After a MemoryError the buffer is unchanged.
        """
        cdef Py_ssize_t held = self.end - self.start
        cdef Pool pool
        if capacity < held:
            raise AssertionError(f"{held} received bytes do not fit into a buffer of {capacity} bytes")
        if not self.budget.change(self, self.capacity, capacity):
            return False
        try:
            data = bytearray(capacity) if capacity else None
        except MemoryError:
            # The old buffer counts again, even if its pool is exhausted.
            pool = self.budget.pool_of(self.capacity)
            pool.used += counted(self.capacity)
            self.budget.change(self, capacity, 0)
            raise
        if held:
            memcpy(PyByteArray_AS_STRING(data), self.first_byte(), held)
        self.data, self.capacity = data, capacity
        self.start, self.end = 0, held
        return True

    # Giving memory back

    cdef int recycle(self, bint is_borrowed) except -1:
        """Prepares for the next turn. If memory is scarce, frees an empty buffer unless a request still borrows it."""
        self.was_filled = self.end == self.capacity
        if self.is_empty():
            self.start = self.end = 0
            if not is_borrowed and self.budget.is_strained_by(self):
                self.release()
        return 0

    cdef int release(self) except -1:
        """Frees the memory of an empty buffer."""
        self.resize(0)
        self.budget.leave(self)
        return 0

    cdef int close(self) except -1:
        """Drops the content, frees the memory, and ends a wait for more."""
        self.budget.cancel_wait(self)
        self.discard()
        return self.release()

    cdef int change_limits(self, MemoryBudget budget, Py_ssize_t max_frame) except -1:
        """Keeps the content. Its memory counts against the new budget, even if that is exhausted."""
        cdef Pool pool = budget.pool_of(self.capacity)
        self.budget.change(self, self.capacity, 0)
        self.budget.leave(self)
        pool.used += counted(self.capacity)
        self.budget, self.max_frame = budget, max_frame
        return 0

    cdef int check_invariants(self) except -1:
        """See `Connection.check_invariants`."""
        cdef Py_ssize_t waits = self.budget.small.waiting.count(self) + self.budget.large.waiting.count(self)
        assert 0 <= self.start <= self.end <= self.capacity, "the received bytes are not inside the buffer"
        assert self.capacity == (0 if self.data is None else len(self.data)), "the buffer does not have its capacity"
        assert self.budget.pool_of(self.capacity).used >= counted(self.capacity), "the budget lacks the buffer"
        assert waits == (self.on_memory is not None), "the budget and the buffer disagree about a wait"
        assert not (waits and self.has_frame()), "a buffer with a complete frame waits for memory"
        return 0
