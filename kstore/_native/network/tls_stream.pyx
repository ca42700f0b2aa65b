"""The encrypted bytes of one connection after its handshake.

    record   [ type: 1 | version: 2 | length: 2 | encrypted bytes: length ]        (RFC 8446, section 5.1)

Many records share one system call. OpenSSL gets and gives at most MAX_RECORD bytes at a time, because a MemoryBIO never
shrinks. Records may be tiny: librdkafka can send two for each value.
"""

cimport cython
from cpython.buffer cimport PyBUF_READ, PyBUF_WRITABLE, PyBUF_WRITE, PyBuffer_Release, PyObject_GetBuffer
from cpython.bytearray cimport PyByteArray_AS_STRING
from cpython.bytes cimport PyBytes_AS_STRING, PyBytes_FromStringAndSize
from cpython.memoryview cimport PyMemoryView_FromMemory
from libc.errno cimport EAGAIN, EINTR, errno
from libc.stdint cimport uint8_t, uintptr_t
from libc.string cimport memcpy

from kstore._native.network.sockets cimport KS_NO_SIGNAL, MSG_DONTWAIT, receive_from

from os import strerror
from ssl import SSLError, SSLWantReadError

cdef enum:
    HEADER = 5
    MAX_PLAINTEXT = 16 * 1024
    MAX_RECORD = HEADER + MAX_PLAINTEXT + 2048
    # OpenSSL answers some records by itself. These answers wait for the next response, up to this many bytes.
    MAX_ALERTS = 1024
    # From openssl/ssl.h.
    SSL_CTRL_MODE = 33
    SSL_CTRL_CLEAR_MODE = 78
    SSL_MODE_RELEASE_BUFFERS = 0x10

ctypedef int (*SslRead)(void *ssl, void *buffer, int size) noexcept
ctypedef long (*SslControl)(void *ssl, int command, long number, void *pointer) noexcept

SCRATCH_BYTES = 256 * 1024


@cython.final
cdef class TlsStream:
    cdef readonly bytearray scratch
    cdef object sock
    cdef int fd
    cdef object session
    # OpenSSL's side of `session`, or NULL if it cannot be reached.
    cdef void *ssl
    cdef SslRead ssl_read
    cdef SslControl ssl_control
    cdef object incoming
    cdef object outgoing
    # Received bytes that OpenSSL has not got yet. They begin with a record.
    cdef bytes unread
    # OpenSSL has at most this many records that are not read to their end.
    cdef Py_ssize_t given
    # The client has sent close_notify, or an invalid record.
    cdef bint has_ended
    # The text of an error, which is raised after the bytes before that record were returned.
    cdef object failure
    cdef list unsent

    def __cinit__(self, sock, session, incoming, outgoing, bytearray scratch not None, addresses):
        """Creates the stream. The streams of one thread share `scratch`, which should have SCRATCH_BYTES."""
        self.sock = sock
        self.fd = sock.fileno()
        self.session = session
        if addresses is not None:
            self.ssl = <void *><uintptr_t>addresses.ssl
            self.ssl_read = <SslRead><uintptr_t>addresses.read
            self.ssl_control = <SslControl><uintptr_t>addresses.control
        self.incoming = incoming
        self.outgoing = outgoing
        self.scratch = scratch
        self.unread = incoming.read()
        self.unsent = []
        if len(scratch) < max(len(self.unread), 2 * MAX_RECORD):
            raise ValueError(f"a scratch buffer of {len(scratch)} bytes is too small")

    cpdef bint has_input(self):
        """True if `receive` has work even if the socket is not readable."""
        return self.given > 0 or self.has_ended or record_size(PyBytes_AS_STRING(self.unread), len(self.unread)) > 0

    def receive(self, buffer, Py_ssize_t position, Py_ssize_t room):
        """Decrypts up to `room` bytes into `buffer`. Returns their number, or -1 at the end of the stream.

        Raises OSError if the socket fails, and for an invalid record when all bytes before it were returned.
        """
        cdef Py_buffer view
        PyObject_GetBuffer(buffer, &view, PyBUF_WRITABLE)
        try:
            if position < 0 or not 0 <= room <= view.len - position:
                raise ValueError(f"{room} bytes at {position} are not in a buffer of {view.len} bytes")
            return self.receive_into(<char *>view.buf + position, room)
        finally:
            PyBuffer_Release(&view)

    cdef Py_ssize_t receive_into(self, char *to, Py_ssize_t room) except -2:
        cdef char *records = PyByteArray_AS_STRING(self.scratch)
        cdef Py_ssize_t size = len(self.unread), wanted, received
        if len(self.scratch) < max(size, 2 * MAX_RECORD):
            raise ValueError(f"a scratch buffer of {len(self.scratch)} bytes is too small")
        memcpy(records, PyBytes_AS_STRING(self.unread), size)
        if not self.has_input():
            wanted = min(room + MAX_RECORD, len(self.scratch)) - size
            received = receive_from(self.fd, records + size, wanted)
            if received == 0:
                return -1
            if received < 0:
                code = errno
                if code == EAGAIN or code == EINTR:
                    return 0
                raise OSError(code, strerror(code))
            size += received
        received = self.decrypt(records, size, to, room)
        if received or not self.has_ended:
            return received
        if self.failure is not None:
            raise SSLError(None, self.failure)
        return -1

    cdef Py_ssize_t decrypt(self, char *records, Py_ssize_t size, char *to, Py_ssize_t room) except -1:
        """Decrypts complete records until `room` is filled, and keeps the others."""
        cdef Py_ssize_t filled = 0, length
        while filled < room and not self.has_ended:
            if self.given == 0:
                length = self.give_records(records, size)
                if length == 0:
                    break
                records += length
                size -= length
            filled += self.read_record(to + filled, room - filled)
        self.unread = PyBytes_FromStringAndSize(records, size)
        return filled

    cdef Py_ssize_t give_records(self, char *records, Py_ssize_t size) except -1:
        """Gives OpenSSL the next complete records. Returns their size."""
        cdef Py_ssize_t total = 0, length = record_size(records, size)
        if length > MAX_RECORD:
            self.fail(f"a record of {length} bytes is too long")
        while length and total + length <= MAX_RECORD:
            total += length
            self.given += 1
            length = record_size(records + total, size - total)
        if total:
            self.incoming.write(PyMemoryView_FromMemory(records, total, PyBUF_READ))
        return total

    cdef Py_ssize_t read_record(self, char *to, Py_ssize_t room) except -1:
        cdef Py_ssize_t size
        try:
            size = self.read(to, room)
        except SSLWantReadError:
            # A record was for OpenSSL itself, such as a key update.
            self.given = 0
            if self.outgoing.pending > MAX_ALERTS:
                self.fail("too many attempts to renegotiate")
            return 0
        except OSError as error:
            self.fail(str(error))
            return 0
        self.has_ended = size == 0
        if size < room or not self.session.pending():
            self.given -= 1
        return size

    cdef Py_ssize_t read(self, char *to, Py_ssize_t room) except -1:
        """`session.read`, which costs as much as the decryption of a small record. So OpenSSL is called first.

        A read that has failed fails again, and Python then raises its error.
        """
        cdef int size = 0, command
        if self.ssl != NULL:
            # OpenSSL frees its buffer only after the last record.
            command = SSL_CTRL_CLEAR_MODE if self.given > 1 else SSL_CTRL_MODE
            self.ssl_control(self.ssl, command, SSL_MODE_RELEASE_BUFFERS, NULL)
            size = self.ssl_read(self.ssl, to, <int>min(room, MAX_PLAINTEXT))
        if size > 0:
            return size
        return self.session.read(room, PyMemoryView_FromMemory(to, room, PyBUF_WRITE))

    cdef void fail(self, str reason) noexcept:
        self.has_ended = True
        self.failure = reason

    def encrypt(self, Py_ssize_t size):
        """Encrypts the first `size` bytes of `scratch` for the next `flush`. Raises OSError."""
        cdef char *data = PyByteArray_AS_STRING(self.scratch)
        cdef Py_ssize_t done = 0
        if size > len(self.scratch):
            raise ValueError(f"{size} bytes are not in the scratch buffer")
        while done < size:
            done += self.session.write(
                PyMemoryView_FromMemory(data + done, min(size - done, MAX_PLAINTEXT), PyBUF_READ)
            )
            self.unsent.append(self.outgoing.read())

    def flush(self):
        """Sends the encrypted bytes. False if the socket would block. Raises OSError."""
        cdef Py_ssize_t sent
        if not self.unsent:
            return True
        try:
            sent = self.sock.sendmsg(self.unsent, (), MSG_DONTWAIT | KS_NO_SIGNAL)
        except BlockingIOError:
            return False
        while self.unsent and sent >= len(self.unsent[0]):
            sent -= len(self.unsent.pop(0))
        if sent:
            self.unsent[0] = self.unsent[0][sent:]
        return not self.unsent

    def close(self):
        """Sends close_notify if the socket takes it at once. The socket stays open."""
        try:
            self.session.unwrap()
        except OSError:
            pass  # the client's close_notify is not awaited
        self.unsent.append(self.outgoing.read())
        try:
            self.flush()
        except OSError:
            pass  # the client has gone


cdef Py_ssize_t record_size(const char *data, Py_ssize_t size) noexcept:
    """The size of the first record if it is complete or too long, otherwise 0."""
    cdef Py_ssize_t length
    if size < HEADER:
        return 0
    length = HEADER + (<uint8_t>data[3] << 8 | <uint8_t>data[4])
    return length if length <= size or length > MAX_RECORD else 0
