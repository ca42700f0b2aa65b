"""A server on a Python whose structures kstore does not know."""

from functools import cache

import pytest

from kstore.security import libssl
from kstore.security.tls import TlsConfig, check_handshake
from tests.judge.secured_listeners import Pki


def test_newer_python_serves_tls_and_warns_once(
    pki: Pki, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    monkeypatch.setattr(libssl, "LAST_KNOWN_PYTHON", (3, 13))
    monkeypatch.setattr(libssl, "_library", cache(libssl._library.__wrapped__))
    libssl.warn_if_unreachable.cache_clear()
    for _ in range(2):
        check_handshake(TlsConfig(pki.stores(None)), TlsConfig(pki.stores(pki.broker)).server_context())
    assert caplog.text.count("DHE suites are not available") == 1
