"""Calls of the OpenSSL that Python has loaded, for which Python has no method or a slow one.

Each returns False or None if that is not possible, for example because OpenSSL is linked into the interpreter.
"""

import logging
import ssl
import sys
from functools import cache
from typing import TYPE_CHECKING, Any, NamedTuple

if TYPE_CHECKING:
    from cffi import FFI

log = logging.getLogger(__name__)

# Up to this version, the first fields of an SSLContext and an _SSLSocket are known (Modules/_ssl.c).
LAST_KNOWN_PYTHON = (3, 15)
SSL_CTRL_SET_SESS_CACHE_MODE = 44
SSL_CTRL_SET_DH_AUTO = 118

DECLARATIONS = """
    typedef struct ssl_ctx_st SSL_CTX;
    typedef struct stack_st_X509_NAME X509_NAMES;
    typedef struct { uintptr_t socket, ssl, context; } SocketFields;

    unsigned long OpenSSL_version_num(void);
    int SSL_CTX_set_ciphersuites(SSL_CTX *context, const char *names);
    long SSL_CTX_ctrl(SSL_CTX *context, int command, long number, void *pointer);
    X509_NAMES *SSL_load_client_CA_file(const char *path);
    void SSL_CTX_set_client_CA_list(SSL_CTX *context, X509_NAMES *names);
    int SSL_read(void *ssl, void *buffer, int size);
    long SSL_ctrl(void *ssl, int command, long number, void *pointer);
    int SSL_write(void *ssl, const void *buffer, int size);
    void *SSL_get_rbio(void *ssl);
    void *SSL_get_wbio(void *ssl);
    int BIO_read(void *bio, void *buffer, int size);
    int BIO_write(void *bio, const void *buffer, int size);
    long BIO_ctrl(void *bio, int command, long number, void *pointer);
"""
# In the order of SessionAddresses.
SESSION_FUNCTIONS = ("SSL_read", "SSL_write", "SSL_ctrl", "BIO_read", "BIO_write", "BIO_ctrl")


class SessionAddresses(NamedTuple):
    """The addresses of a session's objects and of OpenSSL's functions. They are valid as long as the session lives."""

    ssl: int
    incoming_bio: int
    outgoing_bio: int
    ssl_read: int
    ssl_write: int
    ssl_control: int
    bio_read: int
    bio_write: int
    bio_control: int


@cache
def warn_if_unreachable() -> None:
    """Says once in a process what a server cannot do."""
    if _library() is None:
        log.warning(
            "kstore cannot call the OpenSSL of this Python (%d.%d) directly: TLS needs more CPU and memory, DHE suites"
            " are not available, and clients are not told the trusted authorities. Use CPython %d.%d or older with a"
            " shared OpenSSL",
            *sys.version_info[:2],
            *LAST_KNOWN_PYTHON,
        )


def set_tls13_suites(context: ssl.SSLContext, names: list[str]) -> bool:
    if set_ciphersuites := getattr(context, "set_ciphersuites", None):  # since Python 3.15
        try:
            set_ciphersuites(":".join(names))
        except ssl.SSLError:
            return False
        return True
    library = _library()
    return library is not None and library.SSL_CTX_set_ciphersuites(_pointer(context), ":".join(names).encode()) == 1


def enable_dhe(context: ssl.SSLContext) -> bool:
    """Enables the DHE suites of a server, with OpenSSL's standard parameters."""
    library = _library()
    if library is None:
        return False
    return bool(library.SSL_CTX_ctrl(_pointer(context), SSL_CTRL_SET_DH_AUTO, 1, _ffi().NULL))


def disable_session_cache(context: ssl.SSLContext) -> bool:
    """Turns off OpenSSL's session cache, which would keep up to 20,480 sessions of TLS 1.2 after their connections."""
    library = _library()
    if library is not None:
        library.SSL_CTX_ctrl(_pointer(context), SSL_CTRL_SET_SESS_CACHE_MODE, 0, _ffi().NULL)
    return library is not None


def announce_authorities(context: ssl.SSLContext, pem_path: str) -> bool:
    """Tells clients which authorities the server trusts. Java chooses its certificate by them."""
    library = _library()
    if library is None:
        return False
    names = library.SSL_load_client_CA_file(pem_path.encode())
    library.SSL_CTX_set_client_CA_list(_pointer(context), names)
    return bool(names)


def addresses_of(session: ssl.SSLObject) -> SessionAddresses | None:
    library, inner = _library(), getattr(session, "_sslobj", None)
    if library is None or type(inner).__name__ != "_SSLSocket":
        return None
    cast = _ffi().cast
    fields: Any = cast("SocketFields *", id(inner) + object.__basicsize__)
    if fields.socket or fields.context != id(session.context):
        return None
    bios = [get(cast("void *", fields.ssl)) for get in (library.SSL_get_rbio, library.SSL_get_wbio)]
    functions = [getattr(library, name) for name in SESSION_FUNCTIONS]
    return SessionAddresses(fields.ssl, *(int(cast("uintptr_t", each)) for each in (*bios, *functions)))


@cache
def _ffi() -> FFI:
    """Imports cffi on first use, because its C parser would slow the start of a broker without TLS."""
    from cffi import FFI

    ffi = FFI()
    ffi.cdef(DECLARATIONS)
    return ffi


@cache
def _library() -> Any:
    """The functions of `DECLARATIONS`, or None."""
    if sys.implementation.name != "cpython" or sys.version_info[:2] > LAST_KNOWN_PYTHON:
        return None
    try:
        library: Any = _ffi().dlopen(getattr(sys.modules["_ssl"], "__file__", None))
        for name in ("SSL_load_client_CA_file", "SSL_get_rbio", "SSL_get_wbio", *SESSION_FUNCTIONS):
            getattr(library, name)  # A missing symbol raises AttributeError.
        is_same = library.OpenSSL_version_num() == ssl.OPENSSL_VERSION_NUMBER
    except OSError, AttributeError:
        return None
    return library if is_same else None


def _pointer(context: ssl.SSLContext) -> Any:
    return _ffi().cast("SSL_CTX **", id(context) + object.__basicsize__)[0]
