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
from libc.string cimport memcpy, memset
from posix.uio cimport iovec

from kstore.server.connections.frame_buffer cimport EncryptedStream
from kstore.server.connections.sockets cimport KS_NO_SIGNAL, MSG_DONTWAIT, QUICK_COPY, receive_from

from os import strerror
from ssl import SSLError, SSLWantReadError

cdef extern from "<sys/socket.h>" nogil:
    struct msghdr:
        iovec *msg_iov
        int msg_iovlen
    Py_ssize_t sendmsg(int fd, const msghdr *message, int flags)

cdef enum:
    HEADER = 5
    MAX_PLAINTEXT = 16 * 1024
    MAX_RECORD = HEADER + MAX_PLAINTEXT + 2048
    # OpenSSL replies to some records by itself. So many bytes of replies may wait for a socket that is full. Java asks
    # for new keys after each record of the response that it is reading, which makes 100 KB of replies for 55 MiB.
    MAX_REPLIES = 256 * 1024
    # For one system call. A full scratch buffer has 16 records.
    MAX_SENT_RECORDS = 32
    # From openssl/bio.h and openssl/ssl.h.
    BIO_CTRL_PENDING = 10
    SSL_CTRL_MODE = 33
    SSL_CTRL_CLEAR_MODE = 78
    SSL_MODE_RELEASE_BUFFERS = 0x10

# `owner` is an SSL or a BIO.
ctypedef int (*Transfer)(void *owner, void *buffer, int size) noexcept
ctypedef long (*Control)(void *owner, int command, long number, void *pointer) noexcept

SCRATCH_BYTES = 256 * 1024


@cython.final
cdef class TlsStream(EncryptedStream):
    cdef object sock
    cdef int fd
    cdef object session
    # OpenSSL's side of `session`, `incoming` and `outgoing`. All are NULL if it cannot be reached.
    cdef void *ssl
    cdef void *incoming_bio
    cdef void *outgoing_bio
    cdef Transfer ssl_read, ssl_write, bio_read, bio_write
    cdef Control ssl_control, bio_control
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
            self.incoming_bio = <void *><uintptr_t>addresses.incoming_bio
            self.outgoing_bio = <void *><uintptr_t>addresses.outgoing_bio
            self.ssl_read = <Transfer><uintptr_t>addresses.ssl_read
            self.ssl_write = <Transfer><uintptr_t>addresses.ssl_write
            self.bio_read = <Transfer><uintptr_t>addresses.bio_read
            self.bio_write = <Transfer><uintptr_t>addresses.bio_write
            self.ssl_control = <Control><uintptr_t>addresses.ssl_control
            self.bio_control = <Control><uintptr_t>addresses.bio_control
        self.incoming = incoming
        self.outgoing = outgoing
        self.scratch = scratch
        self.unread = incoming.read()
        self.unsent = []
        if len(scratch) < max(len(self.unread), 2 * MAX_RECORD):
            raise ValueError(f"a scratch buffer of {len(scratch)} bytes is too small")

    cdef bint has_input(self) noexcept:
        """True if `receive` has work even if the socket is not readable."""
        return self.given > 0 or self.has_ended or record_size(PyBytes_AS_STRING(self.unread), len(self.unread)) > 0

    cpdef Py_ssize_t receive(self, buffer, Py_ssize_t position, Py_ssize_t room) except -2:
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
        if total and (self.ssl == NULL or self.bio_write(self.incoming_bio, records, <int>total) <= 0):
            self.incoming.write(PyMemoryView_FromMemory(records, total, PyBUF_READ))
        return total

    cdef Py_ssize_t read_record(self, char *to, Py_ssize_t room) except -1:
        cdef Py_ssize_t size
        try:
            size = self.read(to, room)
        except SSLWantReadError:
            # A record was for OpenSSL itself, such as a key update.
            self.given = 0
            self.send_replies()
            return 0
        except OSError as error:
            self.fail(str(error))
            return 0
        self.has_ended = size == 0
        if size < room or not self.session.pending():
            self.given -= 1
        return size

    cdef int send_replies(self) except -1:
        """Sends what OpenSSL has written by itself. What the socket does not take goes with the next response."""
        if not self.outgoing.pending:
            return 0
        try:
            if self.flush():
                self.unsent.append(self.take_output())
                self.flush()
        except OSError as error:
            self.fail(str(error))
        if self.outgoing.pending > MAX_REPLIES:
            self.fail("the peer asks for new keys too often, and does not read the replies")
        return 0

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

    cdef int encrypt(self, const char *data, Py_ssize_t size) except -1:
        """Encrypts the bytes for the next `flush`. Raises OSError."""
        cdef Py_ssize_t done = 0
        while done < size:
            done += self.write(<char *>data + done, <int>min(size - done, MAX_PLAINTEXT))
            self.unsent.append(self.take_output())
        return 0

    cdef int write(self, char *data, int size) except -1:
        """`session.write`. OpenSSL is called first, as in `read`."""
        cdef int written = 0 if self.ssl == NULL else self.ssl_write(self.ssl, data, size)
        if written > 0:
            return written
        return self.session.write(PyMemoryView_FromMemory(data, size, PyBUF_READ))

    cdef bytes take_output(self):
        if self.ssl == NULL:
            return self.outgoing.read()
        cdef int size = <int>self.bio_control(self.outgoing_bio, BIO_CTRL_PENDING, 0, NULL)
        cdef bytes output = PyBytes_FromStringAndSize(NULL, size)
        if self.bio_read(self.outgoing_bio, PyBytes_AS_STRING(output), size) != size:
            raise SSLError(None, f"OpenSSL has not returned its {size} encrypted bytes")
        return output

    cdef bint flush(self) except -1:
        """Sends the encrypted bytes. False if some have to wait until the socket is writable. Raises OSError."""
        if not self.unsent:
            return True
        cdef Py_ssize_t sent = send_records(self.fd, self.unsent)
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


cdef Py_ssize_t send_records(int fd, list records) except -1:
    """Returns the number of bytes that the socket has taken. Raises OSError."""
    cdef iovec parts[MAX_SENT_RECORDS]
    cdef msghdr message
    cdef Py_ssize_t sent, size = 0
    cdef int index, count = <int>min(len(records), MAX_SENT_RECORDS)
    for index in range(count):
        record = <bytes?>records[index]
        parts[index].iov_base, parts[index].iov_len = PyBytes_AS_STRING(record), len(record)
        size += len(record)
    memset(&message, 0, sizeof(message))
    message.msg_iov, message.msg_iovlen = parts, count
    if size <= QUICK_COPY:
        sent = sendmsg(fd, &message, MSG_DONTWAIT | KS_NO_SIGNAL)
    else:
        with nogil:
            sent = sendmsg(fd, &message, MSG_DONTWAIT | KS_NO_SIGNAL)
    cdef int code = errno
    if sent < 0 and code != EAGAIN and code != EINTR:
        raise OSError(code, strerror(code))
    return max(sent, 0)


cdef Py_ssize_t record_size(const char *data, Py_ssize_t size) noexcept:
    """The size of the first record if it is complete or too long, otherwise 0."""
    cdef Py_ssize_t length
    if size < HEADER:
        return 0
    length = HEADER + (<uint8_t>data[3] << 8 | <uint8_t>data[4])
    return length if length <= size or length > MAX_RECORD else 0
