"""Calls on sockets that never block. They keep the GIL unless they may copy much, because releasing it costs more."""

from libc.errno cimport (
    ECONNABORTED, ECONNREFUSED, ECONNRESET, EHOSTDOWN, EHOSTUNREACH, ENETDOWN, ENETRESET, ENETUNREACH, ENOTCONN, EPIPE,
    ETIMEDOUT,
)

cdef extern from "ks_system.h" nogil:
    enum:
        MSG_DONTWAIT
        KS_NO_SIGNAL
        KS_SEND_MORE
        SHUT_WR
    Py_ssize_t recv(int fd, void *buffer, size_t size, int flags)
    Py_ssize_t send(int fd, const void *buffer, size_t size, int flags)
    int shutdown(int fd, int how)

cdef enum:
    QUICK_COPY = 64 * 1024


cdef inline Py_ssize_t receive_from(int fd, void *to, Py_ssize_t room) noexcept:
    if room <= QUICK_COPY:
        return recv(fd, to, room, MSG_DONTWAIT)
    with nogil:
        return recv(fd, to, room, MSG_DONTWAIT)


cdef inline Py_ssize_t send_to(int fd, const void *data, Py_ssize_t size, int flags) noexcept:
    if size <= QUICK_COPY:
        return send(fd, data, size, flags)
    with nogil:
        return send(fd, data, size, flags)


cdef inline bint is_socket_error(object code) except -1:
    """True for the `errno` of a socket whose peer has gone. A file on a network file system may give some of these."""
    return code in (
        EPIPE, ECONNRESET, ECONNABORTED, ECONNREFUSED, ENOTCONN, ETIMEDOUT, EHOSTUNREACH, EHOSTDOWN, ENETUNREACH,
        ENETDOWN, ENETRESET,
    )
