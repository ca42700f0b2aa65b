from kstore.client.connection_core cimport ClientConnectionCore, Transport
from kstore.server.connections.frame_buffer cimport EncryptedStream


cdef class PeerSocket(Transport):
    # None when it is closed.
    cdef object sock
    cdef int fd
    cdef object poller
    # A TlsStream or None.
    cdef EncryptedStream tls
    cdef ClientConnectionCore connection
    cdef object on_responses
    cdef object on_lost
    # The bytes that are neither sent nor encrypted yet.
    cdef bytes unsent
    cdef bint is_writing

    cdef int lose(self, object error) except -1
    cpdef on_readable(self)
    cdef Py_ssize_t receive(self) except -2
    cpdef on_writable(self)
    cdef bint send_plain(self) except -1
    cdef bint send_encrypted(self) except -1
