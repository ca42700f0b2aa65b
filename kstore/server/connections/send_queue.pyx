"""The responses of a connection that are ready to be sent, in their order.

A response is the bytes of a frame, or a list of *parts*: bytes, and slices of files.

    [ sent | sent | partly sent | unsent | unsent ]
                  ^ index

The queue never waits and never calls the connection. A send returns a SendResult, and the connection acts on it. Slices
are sent only from the page cache, so that a consumer of old records does not delay producers (as it does in Kafka,
KAFKA-7504).
"""

cimport cython
from cpython.bytearray cimport PyByteArray_AS_STRING
from cpython.bytes cimport PyBytes_AS_STRING, PyBytes_GET_SIZE
from libc.errno cimport EAGAIN, EINTR, errno
from libc.stdint cimport uint8_t
from libc.string cimport memcpy

from kstore._native.libkstore cimport KS_ENOTCACHED, ks_file_read
from kstore._native.lists cimport push, shorten
from kstore._native.status cimport raise_status
from kstore._native.storage.file cimport share_uncached_file_systems
from kstore._native.system_clock cimport now_ns
from kstore.server.connections.frame_buffer cimport EncryptedStream
from kstore.server.connections.sockets cimport KS_NO_SIGNAL, KS_SEND_MORE, MSG_DONTWAIT, is_socket_error, send_to

from functools import partial
from os import strerror

from kstore.errors import CorruptRecordError

share_uncached_file_systems()

cdef enum:
    # Maximum number of bytes that are sent in one turn.
    MAX_SENT_A_TURN = 8 * 1024 * 1024
    # Maximum time for encrypting responses in one turn.
    LONGEST_ENCRYPTION_NS = 2 * 1000 * 1000
    # Small responses are joined up to this size, and sent with one system call.
    JOINED = 64 * 1024
    # Bytes of a file that are checked to be in the page cache, and then sent. The check takes some microseconds.
    WARM_WINDOW = 1024 * 1024
    # Not a SendResult: the socket has taken bytes, and may take more.
    KEEP_SENDING = -2


@cython.final
cdef class SendQueue:
    def __cinit__(self):
        self.parts = []

    cdef int add(self, object response) except -1:
        """`response` is None for a request that has none."""
        if type(response) is bytes:
            push(self.parts, response)
            self.size += PyBytes_GET_SIZE(response)
        elif response is not None:
            for part in response:
                push(self.parts, part)
            self.size += memory_of(response)
        return 0

    cdef int clear(self) except -1:
        self.index = self.position = self.size = 0
        return shorten(self.parts, 0)

    cdef bint is_expensive(self) noexcept:
        """True if the responses are large, or have records in files."""
        cdef Py_ssize_t index
        if self.size > JOINED:
            return True
        for index in range(self.index, len(self.parts)):
            if type(self.parts[index]) is not bytes:
                return True
        return False

    cdef int send(self, int fd) except -1:
        """Sends as much as the socket takes. Returns a SendResult."""
        cdef long long limit = self.total_sent + MAX_SENT_A_TURN
        cdef int result
        while self.index < len(self.parts):
            if self.total_sent > limit:
                return SEND_LATER
            if type(self.parts[self.index]) is bytes:
                result = self.send_bytes(fd)
            else:
                result = self.send_slice(fd, self.parts[self.index])
            if result != KEEP_SENDING:
                return result
        self.clear()
        return ALL_SENT

    cdef int send_bytes(self, int fd) except -1:
        """One system call for the next part, which is bytes. Returns KEEP_SENDING or a SendResult."""
        cdef bytes part = self.join_small_parts()
        cdef Py_ssize_t sent, size = PyBytes_GET_SIZE(part)
        cdef int code, flags = MSG_DONTWAIT | KS_NO_SIGNAL
        if self.index + 1 < len(self.parts):
            flags |= KS_SEND_MORE
        sent = send_to(fd, PyBytes_AS_STRING(part) + self.position, size - self.position, flags)
        if sent < 0:
            code = errno
            if code == EAGAIN or code == EINTR:
                return SEND_LATER
            self.failure = f"cannot send: {strerror(code)}"
            return SOCKET_FAILED
        if self.advance(sent, size):
            self.size -= size
            self.parts[self.index - 1] = None
        return KEEP_SENDING

    cdef int send_slice(self, int fd, object part) except -1:
        """Sends the next window of a slice. Returns KEEP_SENDING or a SendResult."""
        cdef Py_ssize_t sent, size = part.size, window = min(size - self.position, WARM_WINDOW)
        try:
            if not (self.is_warmed or part.is_warm(self.position, window)):
                return FILE_IS_COLD
            sent = part.send_to(fd, self.position, window) if window else 0
        except (OSError, CorruptRecordError) as error:
            return self.fail(f"send from {part!r}", error)
        self.is_warmed = False
        self.advance(sent, size)
        return KEEP_SENDING if sent == window else SEND_LATER

    cdef bytes join_small_parts(self):
        """Replaces the small parts of bytes from `index` on with one, and returns the part at `index`."""
        cdef list parts = self.parts
        cdef Py_ssize_t first = self.index, end = first, size = 0
        if self.position or first + 1 == len(parts) or type(parts[first + 1]) is not bytes:
            return <bytes>parts[first]
        if max(PyBytes_GET_SIZE(parts[first]), PyBytes_GET_SIZE(parts[first + 1])) > JOINED:
            return <bytes>parts[first]  # A copy of an archived block would cost more than another send.
        while end < len(parts) and type(parts[end]) is bytes and size < JOINED:
            size += PyBytes_GET_SIZE(parts[end])
            end += 1
        joined = b"".join(parts[first:end])
        parts[first:end] = [joined]
        return joined

    cdef bint advance(self, Py_ssize_t sent, Py_ssize_t part_size) noexcept:
        """Passes `sent` bytes of the part at `index`. True if they were its last."""
        self.total_sent += sent
        self.position += sent
        if self.position < part_size:
            return False
        self.index += 1
        self.position = 0
        return True

    cdef int fail(self, str action, object error) except -1:
        self.failure = f"cannot {action}: {error}"
        return SOCKET_FAILED if isinstance(error, OSError) and is_socket_error(error.errno) else FILE_FAILED

    cdef object warm(self, object loop, object threads):
        """After FILE_IS_COLD, lets a thread read the next window into the page cache. Returns the future of that read.

        The caller sets `is_warmed` when the read has succeeded.
        """
        if self.index >= len(self.parts):
            raise AssertionError("all parts are sent")
        part = self.parts[self.index]
        warmed = loop.run_in_executor(threads, part.warm, self.position, WARM_WINDOW)
        if threads is not None:
            warmed.add_done_callback(partial(start_read_ahead, threads, part))
        return warmed

    # TLS

    cdef int send_encrypted(self, EncryptedStream tls) except -1:
        """Like `send`, through a TlsStream. At most one scratch buffer is encrypted ahead of the socket."""
        cdef Py_ssize_t size = 0
        cdef long long deadline = now_ns() + LONGEST_ENCRYPTION_NS
        try:
            while tls.flush():
                if self.index == len(self.parts):
                    self.clear()
                    return ALL_SENT
                if size and now_ns() > deadline:
                    break
                size = self.gather(tls.scratch)
                if size == 0 and self.index < len(self.parts):
                    return FILE_IS_COLD
                tls.encrypt(PyByteArray_AS_STRING(tls.scratch), size)
        except (OSError, CorruptRecordError) as error:
            return self.fail("send", error)
        return SEND_LATER

    cdef Py_ssize_t gather(self, bytearray scratch) except -1:
        """Moves parts to `scratch`, until it is full or a file is not cached. Returns the number of bytes."""
        cdef Py_ssize_t filled = 0, size, taken
        cdef char *to = PyByteArray_AS_STRING(scratch)
        while self.index < len(self.parts) and filled < len(scratch):
            part = self.parts[self.index]
            size = len(part)
            if not 0 <= self.position <= size:
                raise AssertionError(f"{self.position} bytes of {size} were sent")
            taken = min(size - self.position, len(scratch) - filled)
            if type(part) is bytes:
                memcpy(to + filled, PyBytes_AS_STRING(part) + self.position, taken)
                self.size -= taken
            elif not self.read_slice(part, to + filled, taken):
                break
            filled += taken
            if self.advance(taken, size):
                self.parts[self.index - 1] = None
        return filled

    cdef bint read_slice(self, object part, char *to, Py_ssize_t size) except -1:
        """Copies the next bytes of a file. False if they are not in the page cache."""
        cdef int fd = part.fileno()
        cdef long long copied, position = part.position + self.position
        with nogil:
            copied = ks_file_read(fd, <uint8_t *>to, size, position, self.is_warmed)
        self.is_warmed = False
        if copied == KS_ENOTCACHED:
            return False
        raise_status(copied, part.path)
        if copied < size:
            raise CorruptRecordError(f"{part.path} ends before position {position + size}")
        part.on_sent(self.position, size)
        return True

    cdef int check_invariants(self, bint is_encrypted) except -1:
        """See `Connection.check_invariants`."""
        assert 0 <= self.index <= len(self.parts), "`index` is not inside the queue"
        cdef list unsent = self.parts[self.index:]
        cdef Py_ssize_t size = memory_of(unsent)
        if self.position:
            assert unsent and 0 < self.position < len(unsent[0]), "`position` is not inside the next part"
            if is_encrypted and type(unsent[0]) is bytes:
                size -= self.position
        assert self.size == size, f"the queue counts {self.size} bytes, but holds {size}"
        return 0


def start_read_ahead(threads, part, warmed):
    """Lets the disk work while the loop sends the window that was warmed."""
    if not warmed.cancelled() and warmed.exception() is None and warmed.result() is True:
        threads.submit(part.read_ahead)


cdef Py_ssize_t memory_of(object response) except -1:
    """The memory that a response takes. Slices of files take none."""
    cdef Py_ssize_t size = 0
    if response is None:
        return 0
    if type(response) is bytes:
        return PyBytes_GET_SIZE(response)
    for part in response:
        if type(part) is bytes:
            size += PyBytes_GET_SIZE(part)
    return size
