"""Formats of key stores and trust stores, and the messages for bad ones."""

import subprocess
from datetime import UTC, datetime
from pathlib import Path

import pytest
from cryptography.hazmat.primitives.serialization import (
    BestAvailableEncryption,
    Encoding,
    NoEncryption,
    PrivateFormat,
    pkcs12,
)

from kstore.errors import ConfigError
from kstore.security.authority import Identity, create_authority
from kstore.security.key_stores import CHAIN, KEY, KEY_PASSWORD, KEYSTORE, KEYSTORE_PASSWORD, TRUSTED, TRUSTSTORE
from kstore.security.tls import TlsConfig, check_handshake
from tests.judge.secured_listeners import PASSWORD, Pki


@pytest.fixture(scope="module")
def contents(pki: Pki, other_pki: Pki) -> dict[str, bytes]:
    pem, encryption = pki.broker.read_bytes(), BestAvailableEncryption(PASSWORD.encode())
    own = Identity.from_pem(pem, pem)
    others = [other_pki.authority.certificate, pki.authority.certificate]
    store = pkcs12.serialize_key_and_certificates(b"own", own.key, own.certificate, others, encryption)
    return {
        "pem": pem,
        "encrypted": own.key.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, encryption) + own.certificate_pem,
        "pkcs12": store,
        "truncated pkcs12": store[:-100],
        "truncated pem": pem[:-100],
        "damaged key": pem[:28] + b"AAAA" + pem[32:],
        "key": own.key_pem,
        "certificate": own.certificate_pem,
        "other key": pki.authority.key_pem + own.certificate_pem,
        "jceks": b"\xce\xce\xce\xce\0\0\0\2",
        "utf-16": pem.decode().encode("utf-16"),
        "empty": b"",
        "text": b"hello",
    }


def chain_of(settings: dict[str, str]) -> list[str]:
    """The subjects of the key store, after a handshake in which both sides use it."""
    config = TlsConfig(settings | {"ssl.client.auth": "required"})
    check_handshake(config, config.server_context())
    assert config.key_store is not None
    assert "PRIVATE" not in repr(config.key_store)
    return [each.subject for each in config.key_store.chain]


@pytest.mark.parametrize("kind", ["pem", "encrypted", "pkcs12"])
def test_content_decides_format(pki: Pki, tmp_path: Path, contents: dict[str, bytes], kind: str) -> None:
    (file := tmp_path / "store.jks").write_bytes(contents[kind])
    chain = chain_of(pki.stores(file) | {KEY_PASSWORD: PASSWORD, KEYSTORE_PASSWORD: PASSWORD})
    assert chain == (["CN=broker", "CN=authority"] if kind == "pkcs12" else ["CN=broker"])


@pytest.mark.parametrize("line_end", ["\n", "\r\n", " ", ""])
def test_inline_pem_and_trust_without_root(contents: dict[str, bytes], line_end: str) -> None:
    kinds = {KEY: "key", CHAIN: "certificate", TRUSTED: "certificate"}
    assert chain_of({key: contents[kind].decode().replace("\n", line_end) for key, kind in kinds.items()}) == [
        "CN=broker"
    ]


@pytest.mark.parametrize(
    ("kind", "password", "cause"),
    [
        ("encrypted", "", "ssl.key.password is not set"),
        ("encrypted", "wrong-secret", "ssl.key.password is wrong"),
        ("pkcs12", "", "ssl.keystore.password is not set"),
        ("pkcs12", "wrong-secret", "ssl.keystore.password is wrong"),
        ("truncated pkcs12", PASSWORD, "the file is damaged"),
        ("truncated pem", "", "a certificate is damaged"),
        ("damaged key", "", "the private key or a certificate is damaged"),
        ("key", "", "has no certificate"),
        ("certificate", "", "has no private key"),
        ("other key", "", "does not belong to the first certificate"),
        ("jceks", PASSWORD, "keytool -importkeystore"),
        ("empty", "", "is empty"),
        ("utf-16", "", "the file is UTF-16; save it as UTF-8"),
        ("text", "", "neither PEM nor PKCS12"),
    ],
)
def test_error_names_file_and_cause(
    tmp_path: Path, contents: dict[str, bytes], kind: str, password: str, cause: str
) -> None:
    (file := tmp_path / "store").write_bytes(contents[kind])
    with pytest.raises(ConfigError, match=f"{KEYSTORE}: {file}: .*{cause}") as raised:
        chain_of({KEYSTORE: str(file), KEY_PASSWORD: password, KEYSTORE_PASSWORD: password})
    assert "-secret" not in str(raised.value)


def test_chain_has_issuer_and_not_its_namesake(pki: Pki, tmp_path: Path) -> None:
    own = Identity.from_pem(pki.broker.read_bytes(), pki.broker.read_bytes())
    others = [Pki(tmp_path).authority.certificate, pki.authority.certificate]
    (file := tmp_path / "store").write_bytes(
        pkcs12.serialize_key_and_certificates(b"own", *own, others, NoEncryption())
    )
    store = TlsConfig({KEYSTORE: str(file)}).key_store
    assert store is not None
    assert store.chain_pem.encode() == own.certificate_pem + pki.authority.certificate_pem


def test_unreadable_file_is_named(tmp_path: Path) -> None:
    with pytest.raises(ConfigError, match=f"{TRUSTSTORE}: {tmp_path}: cannot be read: Is a directory"):
        TlsConfig({TRUSTSTORE: str(tmp_path)})


@pytest.mark.kafka
@pytest.mark.slow
@pytest.mark.parametrize("options", ["", "-J-Dkeystore.pkcs12.legacy"])
def test_stores_of_keytool(pki: Pki, other_pki: Pki, tmp_path: Path, contents: dict[str, bytes], options: str) -> None:
    def run(command: str) -> None:
        words = f"{command} {options} -noprompt -storepass {PASSWORD}".split()
        subprocess.run(words, cwd=tmp_path, check=True, capture_output=True)

    def trusted(file: str) -> list[str]:
        store = TlsConfig({TRUSTSTORE: f"{tmp_path}/{file}", "ssl.truststore.password": PASSWORD}).trust_store
        assert store is not None
        return [each.subject for each in store.certificates]

    (tmp_path / "source").write_bytes(contents["pkcs12"])
    convert = f"keytool -importkeystore -srckeystore source -srcstorepass {PASSWORD}"
    run(f"{convert} -destkeystore real.jks -deststoretype JKS")
    assert chain_of(pki.stores(tmp_path / "real.jks") | {KEYSTORE_PASSWORD: PASSWORD}) == ["CN=broker", "CN=authority"]
    run(f"{convert} -destkeystore old -deststoretype JCEKS")
    with pytest.raises(ConfigError, match="format JCEKS") as raised:
        trusted("old")
    run(f"{str(raised.value).rpartition(': ')[2]} -srcstorepass {PASSWORD}")
    for file in ("old.p12", "trust.jks"):
        run(f"keytool -importcert -alias other -file {other_pki.trust} -keystore {file}")
    assert chain_of(pki.stores(tmp_path / "old.p12") | {KEYSTORE_PASSWORD: PASSWORD}) == ["CN=broker", "CN=authority"]
    assert trusted("trust.jks") == ["CN=other"]
    assert trusted("old.p12") == ["CN=broker", "CN=other"]


def test_two_authorities_with_one_name_cause_a_warning() -> None:
    now = datetime.now(UTC)
    old, new, other = (create_authority(name, now=now, days=1).certificate_pem for name in ("twin", "twin", "other"))

    def warnings(trusted: bytes) -> list[str]:
        found: list[str] = []
        TlsConfig({TRUSTED: trusted.decode()}, found.append).client_context()
        return found

    assert warnings(old + other + old) == []
    (warning,) = warnings(old + other + new)
    assert "2 authorities have the subject 'CN=twin'" in warning
