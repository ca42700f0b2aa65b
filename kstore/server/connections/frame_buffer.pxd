from cpython.bytearray cimport PyByteArray_AS_STRING
from libc.stdint cimport uint8_t

from kstore._native.libkstore cimport KS_ETRUNCATED, ks_frame_length
from kstore.server.connections.memory_budget cimport BudgetedBuffer, MemoryBudget

cdef enum:
    # The size of the length field of a frame.
    LENGTH_BYTES = 4

cdef enum ReceiveResult:
    GOT_BYTES
    GOT_NOTHING
    GOT_END
    GOT_ERROR


cdef class EncryptedStream:
    cdef bytearray scratch

    cdef bint has_input(self) noexcept
    cpdef Py_ssize_t receive(self, buffer, Py_ssize_t position, Py_ssize_t room) except -2
    cdef int encrypt(self, const char *data, Py_ssize_t size) except -1
    cdef bint flush(self) except -1


cdef class FrameBuffer(BudgetedBuffer):
    # It has `capacity` bytes, and is None if that is 0. Requests share it (`Request.buffer`).
    cdef bytearray data
    # The received bytes that are not handled yet.
    cdef Py_ssize_t start
    cdef Py_ssize_t end
    # The last receive filled the buffer, so there are probably more bytes.
    cdef bint was_filled
    cdef MemoryBudget budget
    cdef Py_ssize_t max_frame

    cdef inline bint is_empty(self) noexcept:
        return self.start == self.end

    cdef inline const uint8_t *first_byte(self) noexcept:
        """Only for a buffer that is not empty. The address is valid until the next call that changes the buffer."""
        return <const uint8_t *>PyByteArray_AS_STRING(self.data) + self.start

    cdef inline Py_ssize_t frame_length(self) noexcept:
        """The length of the next frame if it is complete, KS_ETRUNCATED if it is not, KS_ECORRUPT if it is invalid."""
        if self.is_empty():
            return KS_ETRUNCATED
        return ks_frame_length(self.first_byte(), self.end - self.start, self.max_frame)

    cdef inline bint has_frame(self) noexcept:
        """True if the next frame is complete or invalid."""
        return self.frame_length() != KS_ETRUNCATED

    cdef inline Py_ssize_t take_frame(self, Py_ssize_t length) noexcept:
        """Passes the complete frame whose `frame_length` is `length`. Returns the position of its content in `data`."""
        cdef Py_ssize_t position = self.start + LENGTH_BYTES
        self.start = position + length
        return position

    cdef inline void discard(self) noexcept:
        """Drops the bytes that are not handled yet."""
        self.start = self.end

    cdef int peek_api_key(self, int default) noexcept
    cdef str describe_invalid_frame(self)

    cdef bint make_room(self) except -1
    cdef int wait_for_memory(self, object on_memory) except -1
    cdef int receive(self, int fd) except -1
    cdef int receive_encrypted(self, EncryptedStream tls) except -1
    cdef Py_ssize_t room(self) except -1
    cdef Py_ssize_t needed_bytes(self) noexcept
    cdef Py_ssize_t grown_capacity(self) noexcept
    cdef bint resize(self, Py_ssize_t capacity) except -1

    cdef int recycle(self, bint is_borrowed) except -1
    cdef int release(self) except -1
    cdef int close(self) except -1
    cdef int change_limits(self, MemoryBudget budget, Py_ssize_t max_frame) except -1
    cdef int check_invariants(self) except -1
