from kstore.server.connections.frame_buffer cimport EncryptedStream

cdef enum SendResult:
    ALL_SENT
    # The socket is full, or the connection has sent enough for one turn.
    SEND_LATER
    # The next bytes are not in the page cache (`SendQueue.warm`).
    FILE_IS_COLD
    # After these two, `SendQueue.failure` contains the reason.
    SOCKET_FAILED
    FILE_FAILED


cdef class SendQueue:
    # Bytes and slices of files. The parts before `index` are sent, and so are `position` bytes of the part at `index`.
    cdef list parts
    cdef Py_ssize_t index
    cdef Py_ssize_t position
    # The memory of the unsent parts. Without TLS, a part counts in full until its last byte is sent.
    cdef Py_ssize_t size
    # All bytes that the socket or the TlsStream has taken so far.
    cdef long long total_sent
    # A thread has read the next bytes. They are sent without another check, because the pages may be dropped from the
    # cache again and again.
    cdef bint is_warmed
    cdef str failure

    cdef inline bint is_empty(self) noexcept:
        return len(self.parts) == 0

    cdef int add(self, object response) except -1
    cdef int clear(self) except -1
    cdef bint is_expensive(self) noexcept

    cdef int send(self, int fd) except -1
    cdef int send_bytes(self, int fd) except -1
    cdef int send_slice(self, int fd, object part) except -1
    cdef bytes join_small_parts(self)
    cdef bint advance(self, Py_ssize_t sent, Py_ssize_t part_size) noexcept
    cdef int fail(self, str action, object error) except -1
    cdef object warm(self, object loop, object threads)

    cdef int send_encrypted(self, EncryptedStream tls) except -1
    cdef Py_ssize_t gather(self, bytearray scratch) except -1
    cdef bint read_slice(self, object part, char *to, Py_ssize_t size) except -1

    cdef int check_invariants(self, bint is_encrypted) except -1


cdef Py_ssize_t memory_of(object response) except -1
