"""Only the listed protocols and cipher suites are used."""

import ssl

import pytest

from kstore.errors import ConfigError
from kstore.security.cipher_suites import PROTOCOLS, SUITES
from kstore.security.tls import TlsConfig, check_handshake
from tests.judge.secured_listeners import Pki

NAMES = [
    "TLS_AES_128_GCM_SHA256",
    "TLS_AES_256_GCM_SHA384",
    "TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384",
    "TLS_ECDHE_ECDSA_WITH_AES_128_CBC_SHA256",
    "TLS_ECDHE_ECDSA_WITH_AES_128_CBC_SHA",
    "TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305_SHA256",
]


@pytest.mark.parametrize(("key", "values"), [(SUITES, NAMES), (PROTOCOLS, ["TLSv1.2", "TLSv1.3"])])
def test_both_sides_need_a_common_value(pki: Pki, key: str, values: list[str]) -> None:
    configs = [TlsConfig(pki.stores(pki.broker) | {key: value}) for value in values]
    for server in configs:
        context = server.server_context()
        check_handshake(server, context)
        for client in set(configs) - {server}:
            with pytest.raises(ssl.SSLError):
                check_handshake(client, context)


@pytest.mark.parametrize(
    ("key", "good", "bad"), [(SUITES, NAMES[0], "TLS_RSA_WITH_NULL_SHA"), (PROTOCOLS, "TLSv1.2", "TLSv1")]
)
def test_unavailable_value_is_named(pki: Pki, key: str, good: str, bad: str) -> None:
    warnings: list[str] = []
    TlsConfig(pki.stores(pki.broker) | {key: f"{good}, {bad}"}, warnings.append).server_context()
    assert [each.rpartition("left out: ")[2] for each in warnings] == [bad]
    with pytest.raises(ConfigError, match=bad):
        TlsConfig(pki.stores(pki.broker) | {key: bad}).server_context()


def test_choice_that_cannot_be_enforced_is_refused(pki: Pki, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("kstore.security.libssl._library", lambda: None)
    monkeypatch.setattr(ssl.SSLContext, "set_ciphersuites", None, raising=False)
    with pytest.raises(ConfigError, match="list all or none"):
        TlsConfig(pki.stores(pki.broker) | {SUITES: NAMES[0]}).server_context()
