"""The private parts of CPython and of libraries that kstore relies on. CONTRIBUTING.md says where each is used.

If a test fails with a new Python or library, adapt that code before you allow the new version.
"""

import asyncio
import hashlib
import inspect
import logging
import socket
import ssl
import subprocess
import sys
import sysconfig
from collections import deque
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from importlib.machinery import ExtensionFileLoader

import crc32c
import pytest

from kstore.coordinator.transaction.partition_set import PartitionSet
from kstore.log import log_id
from kstore.security import libssl


def test_structures_of_ssl_lead_to_the_session_of_openssl():
    assert sys.version_info[:2] <= libssl.LAST_KNOWN_PYTHON, "compare DECLARATIONS with Modules/_ssl.c"
    session = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT).wrap_bio(ssl.MemoryBIO(), ssl.MemoryBIO(), server_hostname="a")
    addresses = libssl.addresses_of(session)
    if "_ssl" in sys.builtin_module_names and addresses is None:
        pytest.skip("this Python has OpenSSL linked in")
    assert addresses is not None
    assert len(set(addresses[:3])) == 3, "the session and its two buffers"
    assert 0 not in addresses


def test_context_of_ssl_begins_with_the_context_of_openssl():
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    if (library := libssl._library()) is None:
        pytest.skip("this Python has OpenSSL linked in")
    assert library.SSL_CTX_set_ciphersuites(libssl._pointer(context), b"TLS_AES_128_GCM_SHA256")
    assert [each["name"] for each in context.get_ciphers() if each["protocol"] == "TLSv1.3"] == [
        "TLS_AES_128_GCM_SHA256"
    ]


def test_function_of_crc32c_is_in_its_compiled_module():
    assert crc32c.crc32c is crc32c._crc32c.crc32c
    assert isinstance(crc32c._crc32c.__loader__, ExtensionFileLoader)


def test_tuple_has_no_other_field_than_its_cached_hash():
    """Native code fills the fields of a row itself, and would leave a new one at zero."""
    pointer_bytes = sysconfig.get_config_var("SIZEOF_VOID_P")
    assert tuple.__basicsize__ == object.__basicsize__ + 2 * pointer_bytes, "the length and the hash"
    (row,) = PartitionSet([("orders", 7)])
    assert hash(row) == hash(("orders", 7))


def test_loop_of_asyncio_is_woken_through_its_sockets_and_queues_handles():
    with closing(asyncio.SelectorEventLoop()) as loop:
        assert isinstance(loop._csock, socket.socket)
        loop._write_to_self()
        assert loop._ssock.recv(10) == b"\0"
        calls = []
        handle = loop.call_soon(calls.append, "called")
        assert loop._ready == deque([handle])
        assert not handle._cancelled
        handle._run()
        assert calls == ["called"]


def test_loop_of_asyncio_needs_only_two_members_of_a_queued_handle():
    class Callback:
        __slots__ = ()
        _cancelled = False

        def _run(self):
            loop.stop()

    with closing(asyncio.SelectorEventLoop()) as loop:
        loop.set_debug(False)
        loop._ready.append(Callback())
        loop.run_forever()
        assert not loop._ready


def test_exit_hook_of_threading_runs_before_the_other_threads_are_joined():
    program = """
import threading
is_called = threading.Event()
threading._register_atexit(is_called.set)
threading.Thread(target=lambda: print(is_called.wait(60))).start()
"""
    assert subprocess.check_output([sys.executable, "-c", program], text=True) == "True\n"


def test_change_of_a_level_clears_the_cache_of_each_logger(monkeypatch):
    cache = {"stale": True}
    monkeypatch.setattr(logging.getLogger(f"{__name__}.watched"), "_cache", cache)
    logging.getLogger(f"{__name__}.other").setLevel(logging.DEBUG)
    assert cache == {}


def test_thread_pool_that_has_ended_refuses_with_the_known_text():
    with ThreadPoolExecutor() as pool:
        pass
    with pytest.raises(RuntimeError, match=r"^cannot schedule new futures"):
        pool.submit(int)
    program = """
import atexit
from concurrent.futures import ThreadPoolExecutor
atexit.register(ThreadPoolExecutor().submit, int)
"""
    errors = subprocess.run([sys.executable, "-c", program], capture_output=True, text=True).stderr
    assert "RuntimeError: cannot schedule new futures" in errors


def parameters(function):
    return list(inspect.signature(function).parameters)[1:]


def test_kazoo_has_the_methods_that_kstore_overrides():
    from kazoo.client import KazooClient
    from kazoo.protocol.connection import ConnectionHandler

    assert parameters(ConnectionHandler._expand_client_hosts) == []
    assert parameters(ConnectionHandler._connect_attempt) == ["host", "hostip", "port", "retry"]
    assert parameters(ConnectionHandler._connect) == ["host", "hostip", "port"]
    assert parameters(KazooClient._call) == ["request", "async_object"]
    assert parameters(KazooClient._session_callback) == ["state"]
    assert {"_connection", "_conn_retry"} <= vars(KazooClient()).keys()


def test_protobuf_has_the_printer_and_the_varints():
    from google.protobuf.internal.decoder import _DecodeVarint
    from google.protobuf.internal.encoder import _VarintBytes
    from google.protobuf.json_format import _Printer

    assert parameters(_Printer._MessageToJsonObject) == ["message"]
    assert parameters(_Printer._RegularMessageToJsonObject) == ["message", "js"]
    assert _DecodeVarint(b"x" + _VarintBytes(300), 1) == (300, 3)


def test_id_of_a_log_uses_the_hash_of_hashlib() -> None:
    assert log_id.blake2b is hashlib.blake2b
