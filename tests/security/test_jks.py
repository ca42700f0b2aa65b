"""JKS stores. keytool has written keytool.jks, with the key CN=own and the trusted certificate CN=other."""

from contextlib import suppress
from pathlib import Path

import pytest

from kstore.cli.clients.librdkafka_file import with_jks_as_pem
from kstore.errors import ConfigError
from kstore.security.key_stores import (
    KEY_PASSWORD,
    KEYSTORE,
    KEYSTORE_PASSWORD,
    TRUSTSTORE,
    TRUSTSTORE_PASSWORD,
    read_key_store,
    read_trust_store,
)
from kstore.security.tls import TlsConfig, check_handshake

STORE = Path(__file__).with_name("keytool.jks")
SETTINGS = {KEYSTORE: str(STORE), KEYSTORE_PASSWORD: "store-secret", KEY_PASSWORD: "key-secret"}


@pytest.mark.parametrize("password", [{}, {TRUSTSTORE_PASSWORD: "store-secret"}])
def test_store_serves_both_sides_of_a_handshake(password: dict[str, str]) -> None:
    config = TlsConfig(SETTINGS | password | {TRUSTSTORE: str(STORE), "ssl.client.auth": "required"})
    check_handshake(config, config.server_context())
    assert sorted(each.subject for each in config.trust_store.certificates) == ["CN=other", "CN=own"]


@pytest.mark.parametrize(
    ("changes", "cause"),
    [
        ({KEYSTORE_PASSWORD: "wrong"}, "ssl.keystore.password is wrong"),
        ({KEY_PASSWORD: "wrong"}, "ssl.key.password is wrong"),
        ({KEY_PASSWORD: ""}, "ssl.key.password is not set, and the key has a password of its own"),
        ({KEY_PASSWORD: "", KEYSTORE_PASSWORD: ""}, "ssl.keystore.password is not set"),
        ({TRUSTSTORE: str(STORE), TRUSTSTORE_PASSWORD: "wrong"}, "ssl.truststore.password is wrong"),
    ],
)
def test_wrong_password_is_named(changes: dict[str, str], cause: str) -> None:
    with pytest.raises(ConfigError, match=cause):
        TlsConfig(SETTINGS | changes)


def test_damaged_store_raises_only_config_errors(tmp_path: Path) -> None:
    data, file = STORE.read_bytes(), tmp_path / "store"
    for position in range(4, len(data), 7):
        file.write_bytes(data[:position] + b"\xff" + data[position + 1 :])
        with suppress(ConfigError):
            read_trust_store({TRUSTSTORE: str(file)})
        with suppress(ConfigError):
            read_key_store({KEYSTORE: str(file), KEY_PASSWORD: "key-secret"})


def test_librdkafka_gets_the_key_as_pem() -> None:
    assert sorted(with_jks_as_pem(SETTINGS, "-X")) == ["ssl.certificate.pem", "ssl.key.pem"]
