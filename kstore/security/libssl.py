"""Calls of the OpenSSL that Python has loaded, for which Python has no method or a slow one.

Each returns False or None if that is not possible, for example because OpenSSL is linked into the interpreter.
"""

import ssl
import sys
from functools import cache
from typing import TYPE_CHECKING, Any, NamedTuple

if TYPE_CHECKING:
    from cffi import FFI

# Up to this version, the first fields of an SSLContext and an _SSLSocket are known (Modules/_ssl.c).
LAST_KNOWN_PYTHON = (3, 14)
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
"""


class SessionAddresses(NamedTuple):
    """The addresses of a session's SSL, and of SSL_read and SSL_ctrl. They are valid as long as the session lives."""

    ssl: int
    read: int
    control: int


def set_tls13_suites(context: ssl.SSLContext, names: list[str]) -> bool:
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
    return SessionAddresses(
        fields.ssl, *(int(cast("uintptr_t", each)) for each in (library.SSL_read, library.SSL_ctrl))
    )


@cache
def _ffi() -> "FFI":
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
        # A missing symbol raises AttributeError.
        is_same = library.OpenSSL_version_num() == ssl.OPENSSL_VERSION_NUMBER and library.SSL_load_client_CA_file
    except (OSError, AttributeError):
        return None
    return library if is_same else None


def _pointer(context: ssl.SSLContext) -> Any:
    return _ffi().cast("SSL_CTX **", id(context) + object.__basicsize__)[0]
