"""The limits of a download of keys, and its TLS."""

import itertools
import socket
import ssl
import threading
from collections.abc import Iterable, Iterator
from contextlib import contextmanager, suppress
from urllib.parse import urlsplit

import pytest

from kstore.errors import ConfigError
from kstore.security.tls import TlsConfig
from kstore.server.authentication import key_download
from kstore.server.authentication.key_download import download
from kstore.testing import EphemeralBroker, TokenIssuer
from tests.judge.oauth import listener_config, verdict
from tests.judge.secured_listeners import Pki

OK = b"HTTP/1.0 200 OK\r\n\r\n"


@contextmanager
def serving(parts: Iterable[bytes], tls: ssl.SSLContext | None = None) -> Iterator[str]:
    """Yields the address of a server for one request."""

    def serve() -> None:
        with suppress(OSError):
            accepted = listener.accept()[0]
            with tls.wrap_socket(accepted, server_side=True) if tls else accepted as client:
                client.recv(4096)
                for part in parts:
                    client.sendall(part)

    with socket.create_server(("127.0.0.1", 0)) as listener:
        threading.Thread(target=serve, daemon=True).start()
        yield f"{'https' if tls else 'http'}://127.0.0.1:{listener.getsockname()[1]}/keys"


@pytest.mark.parametrize(
    ("parts", "reason"),
    [
        (itertools.chain([OK], itertools.repeat(bytes(65536))), "more than 1048576 bytes"),
        ([b"HTTP/1.0 302 Found\r\nLocation: /other\r\n\r\n"], "status 302, moved to '/other'"),
        ([b"hello\r\n"], "BadStatusLine"),
        ([], "closed connection"),
    ],
)
def test_bad_response_is_explained(parts: Iterable[bytes], reason: str) -> None:
    with serving(parts) as url, pytest.raises((OSError, ValueError), match=reason):
        download(urlsplit(url), None)


def test_endless_response_has_a_deadline(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(key_download, "TIMEOUT_S", 0.1)
    slow_bytes = iter(lambda: threading.Event().wait(0.01) or b"H", None)
    with serving(slow_bytes) as url, pytest.raises(TimeoutError):
        download(urlsplit(url), None)


def test_certificate_is_verified_with_the_stores_in_jaas(kstore_issuer: TokenIssuer, pki: Pki, other_pki: Pki) -> None:
    response = OK + download(urlsplit(kstore_issuer.jwks_url), None)

    def log_in(stores: dict[str, str]) -> str:
        with serving([response], TlsConfig(stores).server_context()) as url:
            settings = {"jwks.endpoint.url": url, "jwks.endpoint.retry.backoff.max.ms": "0"}
            own = listener_config("SASL_PLAINTEXT", settings, options=f'ssl.truststore.location="{pki.trust}"')
            with EphemeralBroker(config=kstore_issuer.broker_config() | own) as broker:
                return verdict(broker.port, kstore_issuer.token("alice"))

    assert log_in(pki.stores(pki.broker)) == "accepted"
    for certificate in (pki.elsewhere, other_pki.broker):
        with pytest.raises(ConfigError, match="certificate verify failed"):
            log_in(pki.stores(certificate))
