"""Settings of an SSLContext for which Python has no method. They call the OpenSSL that Python has loaded.

Each returns False if that is not possible, for example because OpenSSL is linked into the interpreter.
"""

import ctypes
import ssl
import sys
from functools import cache

# Up to this version, the SSL_CTX pointer is known to be the first field of an SSLContext (Modules/_ssl.c).
LAST_KNOWN_PYTHON = (3, 14)
SSL_CTRL_SET_SESS_CACHE_MODE = 44
SSL_CTRL_SET_DH_AUTO = 118


def set_tls13_suites(context: ssl.SSLContext, names: list[str]) -> bool:
    library = _library()
    return library is not None and library.SSL_CTX_set_ciphersuites(_pointer(context), ":".join(names).encode()) == 1


def enable_dhe(context: ssl.SSLContext) -> bool:
    """Enables the DHE suites of a server, with OpenSSL's standard parameters."""
    library = _library()
    if library is None:
        return False
    return bool(library.SSL_CTX_ctrl(_pointer(context), SSL_CTRL_SET_DH_AUTO, ctypes.c_long(1), None))


def disable_session_cache(context: ssl.SSLContext) -> bool:
    """Turns off OpenSSL's session cache, which would keep up to 20,480 sessions of TLS 1.2 after their connections."""
    library = _library()
    if library is not None:
        library.SSL_CTX_ctrl(_pointer(context), SSL_CTRL_SET_SESS_CACHE_MODE, ctypes.c_long(0), None)
    return library is not None


def announce_authorities(context: ssl.SSLContext, pem_path: str) -> bool:
    """Tells clients which authorities the server trusts. Java chooses its certificate by them."""
    library = _library()
    if library is None:
        return False
    names = library.SSL_load_client_CA_file(pem_path.encode())
    library.SSL_CTX_set_client_CA_list(_pointer(context), ctypes.c_void_p(names))
    return names is not None


@cache
def _library() -> ctypes.CDLL | None:
    if sys.implementation.name != "cpython" or sys.version_info[:2] > LAST_KNOWN_PYTHON:
        return None
    try:
        library = ctypes.CDLL(getattr(sys.modules["_ssl"], "__file__", None))
        library.SSL_load_client_CA_file.restype = ctypes.c_void_p
        library.OpenSSL_version_num.restype = ctypes.c_ulong
    except (OSError, AttributeError):
        return None
    return library if library.OpenSSL_version_num() == ssl.OPENSSL_VERSION_NUMBER else None


def _pointer(context: ssl.SSLContext) -> ctypes.c_void_p:
    return ctypes.c_void_p.from_address(id(context) + object.__basicsize__)
