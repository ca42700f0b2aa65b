"""A socket to another broker, in the poller. It has the methods of an asyncio transport that the client uses.

A follower's response goes from the socket to the fetcher, and the next request back, without a call of Python.
"""

cimport cython
from libc.errno cimport EAGAIN, EINTR, errno

from kstore.client.connection_core cimport ClientConnectionCore, Transport
from kstore.server.connections.sockets cimport KS_NO_SIGNAL, MSG_DONTWAIT, receive_from, send_to

from os import strerror


@cython.final
cdef class PeerSocket(Transport):
    def __init__(self, sock, *, poller, tls, ClientConnectionCore connection not None, on_responses, on_lost):
        """Owns the connected socket from now on.

        `on_responses` gets the results of `connection.bytes_received`. `on_lost` gets the error that has ended the
        connection, or None if the peer has closed it.
        """
        self.sock, self.fd = sock, sock.fileno()
        self.poller, self.tls, self.connection = poller, tls, connection
        self.on_responses, self.on_lost = on_responses, on_lost
        self.unsent = b""
        poller.add_reader(self.fd, self.on_readable)

    def get_extra_info(self, name):
        return self.sock if name == "socket" else None

    def abort(self):
        """Closes the socket, and drops the unsent bytes. May be called twice."""
        sock, self.sock = self.sock, None
        if sock is not None:
            self.poller.remove_reader(self.fd)
            self.poller.remove_writer(self.fd)
            self.tls = self.on_responses = self.on_lost = None
            sock.close()

    cdef int lose(self, object error) except -1:
        """The owner hears of the loss first, so that it can tell the system to discard unsent bytes."""
        on_lost, self.on_lost = self.on_lost, None
        try:
            if on_lost is not None:
                on_lost(error)
        finally:
            self.abort()
        return 0

    cpdef on_readable(self):
        cdef Py_ssize_t received
        try:
            while self.sock is not None:
                received = self.receive()
                if received < 0:
                    self.lose(None)
                elif received > 0:
                    responses = self.connection.take_bytes(received)
                    if responses is not None:
                        self.on_responses(responses)
                # The socket does not report the bytes again that had no room in the buffer.
                if self.tls is None or not self.tls.has_input():
                    return
        except Exception as error:
            self.lose(error)

    cdef Py_ssize_t receive(self) except -2:
        """Returns the number of bytes, or -1 at the end of the stream. Raises OSError."""
        cdef ClientConnectionCore connection = self.connection
        connection.prepare_buffer()
        cdef Py_ssize_t received, room = connection.buffer.size - connection.filled
        if self.tls is not None:
            return self.tls.receive(connection.buffer, connection.filled, room)
        received = receive_from(self.fd, connection.buffer._data + connection.filled, room)
        return -1 if received == 0 else checked(received)

    cpdef write(self, bytes frame):
        """Sends the frame, or keeps what the socket does not take."""
        self.unsent = self.unsent + frame if self.unsent else frame
        self.on_writable()

    cpdef on_writable(self):
        if self.sock is None:
            return
        try:
            is_done = self.send_plain() if self.tls is None else self.send_encrypted()
        except OSError as error:
            self.lose(error)
            return
        if is_done and self.is_writing:
            self.poller.remove_writer(self.fd)
        elif not is_done and not self.is_writing:
            self.poller.add_writer(self.fd, self.on_writable)
        self.is_writing = not is_done

    cdef bint send_plain(self) except -1:
        """False if the socket would block."""
        cdef const char *data = self.unsent
        cdef Py_ssize_t size = len(self.unsent), sent = send_to(self.fd, data, size, MSG_DONTWAIT | KS_NO_SIGNAL)
        self.unsent = b"" if sent == size else self.unsent[checked(sent) :]
        return sent == size

    cdef bint send_encrypted(self) except -1:
        cdef Py_ssize_t size
        while self.tls.flush():
            size = min(len(self.unsent), len(self.tls.scratch))
            if size == 0:
                return True
            self.tls.encrypt(self.unsent, size)
            self.unsent = self.unsent[size:]
        return False


cdef Py_ssize_t checked(Py_ssize_t result) except -1:
    """The number of bytes that a call has moved. Raises OSError."""
    cdef int code = errno
    if result < 0 and code != EAGAIN and code != EINTR:
        raise OSError(code, strerror(code))
    return max(result, 0)
