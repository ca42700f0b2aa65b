"""Key stores and trust stores from Kafka's `ssl.*` keys: PEM files, PEM in the configuration, PKCS12 and JKS.

The first bytes of a file decide its format, because keytool writes PKCS12 also into `.jks` files. `cryptography` is
imported only for PKCS12 and encrypted keys. Every failure is a ConfigError with the key, the file and the cause
(KIP-651; DefaultSslEngineFactory.java).
"""

import base64
import re
import shlex
import ssl
import warnings
from collections import Counter
from collections.abc import Iterable, Iterator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, NamedTuple

from kstore.common.text_file import IS_UTF16, UTF16_MARKS
from kstore.errors import ConfigError
from kstore.security import jks
from kstore.security.certificate import Certificate, parse_certificate

if TYPE_CHECKING:
    from cryptography.hazmat.primitives.asymmetric.types import PrivateKeyTypes

KEYSTORE, KEY, CHAIN = "ssl.keystore.location", "ssl.keystore.key", "ssl.keystore.certificate.chain"
TRUSTSTORE, TRUSTED = "ssl.truststore.location", "ssl.truststore.certificates"
KEY_PASSWORD, KEYSTORE_PASSWORD = "ssl.key.password", "ssl.keystore.password"
TRUSTSTORE_PASSWORD = "ssl.truststore.password"
JAVA_TRUSTSTORE = "javax.net.ssl.trustStore"

JCEKS_MAGIC = b"\xce\xce\xce\xce"
PKCS12_START = re.compile(rb"\x30[\x80-\x84]")
PEM_BEGIN = re.compile(r"-BEGIN\s+([A-Z0-9 ]+)-+")
PEM_BODY = re.compile(r"([A-Za-z0-9+/=\s]+)-+END")
MAX_FILE_BYTES = 16 * 1024 * 1024


@dataclass(frozen=True)
class KeyStore:
    source: str  # key and file, for messages
    key_pem: str = field(repr=False)  # not encrypted
    chain: list[Certificate]  # the key's own certificate first

    @property
    def chain_pem(self) -> str:
        return _to_pem(self.chain)


class TrustStore(NamedTuple):
    source: str
    certificates: list[Certificate]

    @property
    def pem(self) -> str:
        return _to_pem(self.certificates)

    @property
    def warnings(self) -> list[str]:
        """One for each name of several authorities. Java tries all of them, but OpenSSL only the first that fits."""
        keys = Counter(subject for subject, _ in {(each.subject, each.public_key) for each in self.certificates})
        return [
            f"{self.source}: {count} authorities have the subject {subject!r}; a certificate without an authority key"
            " identifier is checked against only one of them, so give a new authority a new name"
            for subject, count in sorted(keys.items())
            if count > 1
        ]


@dataclass(frozen=True, repr=False)
class _Pkcs12:
    key_pem: str | None
    own: list[Certificate]  # the key's certificate, if there is one
    others: list[Certificate]
    with_alias: list[Certificate]  # the others that are entries, and not only a part of the key's chain


def read_key_store(settings: Mapping[str, str]) -> KeyStore | None:
    """Reads the private key and its certificates. None if `settings` name no key."""
    path, key, chain = settings.get(KEYSTORE), settings.get(KEY), settings.get(CHAIN)
    if key or chain:
        if path:
            raise ConfigError(f"{KEYSTORE} and {KEY if key else CHAIN} are both set; leave one out")
        if not key or not chain:
            raise ConfigError(f"{KEY} and {CHAIN} must be set together, but {CHAIN if key else KEY} is not set")
        with _reading(CHAIN):
            certificates = _pem_certificates(chain)
        with _reading(KEY):
            return KeyStore(KEY, _pem_key(key, settings), certificates)
    if not path:
        return None
    with _reading(source := f"{KEYSTORE}: {path}"):
        data = _read_file(path)
        if data.startswith(jks.MAGIC):
            return _jks_key_store(source, data, settings)
        if not PKCS12_START.match(data):
            text = data.decode("latin-1")
            return KeyStore(source, _pem_key(text, settings), _pem_certificates(text))
        store = _pkcs12(data, settings, KEYSTORE_PASSWORD)
        if store.key_pem is None or not store.own:
            raise ValueError("has no private key with a certificate")
        if settings.get(KEY_PASSWORD) not in (None, "", settings.get(KEYSTORE_PASSWORD)):
            raise ValueError(f"{KEY_PASSWORD} is wrong: the key is protected by the password of the store")
        return KeyStore(source, store.key_pem, _chain(store.own[0], store.others))


def read_trust_store(settings: Mapping[str, str]) -> TrustStore | None:
    """Reads the trust store. None if `settings` name no trusted certificates."""
    path, text = settings.get(TRUSTSTORE), settings.get(TRUSTED)
    if text:
        if path:
            raise ConfigError(f"{TRUSTSTORE} and {TRUSTED} are both set; leave one out")
        with _reading(TRUSTED):
            return TrustStore(TRUSTED, _pem_certificates(text))
    if not path:
        # Refuse trust store keys without a store, because a lost value must not lead to trust in all public
        # authorities.
        if key := next((key for key in (TRUSTSTORE, TRUSTED, TRUSTSTORE_PASSWORD) if key in settings), None):
            raise ConfigError(f"{key} is set, but no trust store is named; name one or leave the key out")
        return None
    with _reading(source := f"{TRUSTSTORE}: {path}"):
        data = _read_file(path)
        # Java trusts the certificate of a key, but not the authorities in its chain.
        if data.startswith(jks.MAGIC):
            entries = _jks_entries(data, settings, TRUSTSTORE_PASSWORD)
            trusted = _parsed(der for entry in entries for der in entry.chain[:1])
        elif PKCS12_START.match(data):
            store = _pkcs12(data, settings, TRUSTSTORE_PASSWORD)
            trusted = store.own + store.with_alias if store.own else store.others
        else:
            trusted = _pem_certificates(data.decode("latin-1"))
        if not trusted:
            raise ValueError("has no certificate")
        return TrustStore(source, trusted)


def with_java_trust_store(settings: Mapping[str, str], system_properties: Mapping[str, str]) -> Mapping[str, str]:
    """Adds the default trust store of the JVM if `settings` have none."""
    if JAVA_TRUSTSTORE not in system_properties or TRUSTSTORE in settings or TRUSTED in settings:
        return settings
    password = system_properties.get(f"{JAVA_TRUSTSTORE}Password", "")
    return {**settings, TRUSTSTORE: system_properties[JAVA_TRUSTSTORE], TRUSTSTORE_PASSWORD: password}


@contextmanager
def _reading(source: str) -> Iterator[None]:
    try:
        yield
    except OSError as error:
        raise ConfigError(f"{source}: cannot be read: {error.strerror}") from None
    except ValueError as error:
        raise ConfigError(f"{source}: {error}") from None


def _read_file(path: str) -> bytes:
    with open(path, "rb") as file:
        data = file.read(MAX_FILE_BYTES)
    if data.startswith(JCEKS_MAGIC):
        raise ValueError(
            "has Java's format JCEKS. Convert it to PKCS12, which Kafka reads too: keytool -importkeystore"
            f" -srckeystore {shlex.quote(path)} -destkeystore {shlex.quote(path + '.p12')} -deststoretype PKCS12"
        )
    if data.startswith(UTF16_MARKS):
        raise ValueError(IS_UTF16)
    if not (PKCS12_START.match(data) or data.startswith(jks.MAGIC) or b"-BEGIN" in data):
        raise ValueError("is neither PEM nor PKCS12 nor JKS" if data else "is empty")
    return data


def _pem_blocks(text: str, kind: str) -> Iterator[tuple[str, bytes]]:
    """Yields label and content of each PEM block of this kind. Accepts joined lines, as in a properties file."""
    for begin in PEM_BEGIN.finditer(text):
        if begin[1].endswith(kind):
            body = PEM_BODY.match(text, begin.end())
            if body is None or len("".join(body[1].split())) % 4:
                raise ValueError(f"a {kind.lower()} is damaged")
            yield begin[1], base64.b64decode(body[1])


def _pem_certificates(text: str) -> list[Certificate]:
    blocks = list(_pem_blocks(text, "CERTIFICATE"))
    if not blocks:
        raise ValueError("has no certificate")
    return _parsed(der for _, der in blocks)


def _parsed(certificates: Iterable[bytes]) -> list[Certificate]:
    try:
        return [parse_certificate(der) for der in certificates]
    except ValueError:
        raise ValueError("a certificate is damaged") from None


def _pem_key(text: str, settings: Mapping[str, str]) -> str:
    if "Proc-Type: 4,ENCRYPTED" in text:
        raise ValueError("the private key has OpenSSL's old encryption; convert it with openssl pkcs8 -topk8")
    blocks = list(_pem_blocks(text, "PRIVATE KEY"))
    if len(blocks) != 1:
        raise ValueError("has more than one private key" if blocks else "has no private key")
    ((label, der),) = blocks
    if not label.startswith("ENCRYPTED"):
        return _pem_block(label, der)
    if not settings.get(KEY_PASSWORD):
        raise ValueError(f"the private key is encrypted, and {KEY_PASSWORD} is not set")
    from cryptography.exceptions import UnsupportedAlgorithm
    from cryptography.hazmat.primitives.serialization import load_der_private_key

    try:
        return _key_to_pem(load_der_private_key(der, settings[KEY_PASSWORD].encode()))
    except ValueError, TypeError, UnsupportedAlgorithm:
        raise ValueError(f"{KEY_PASSWORD} is wrong, or the private key is damaged") from None


def _pem_block(label: str, der: bytes) -> str:
    return ssl.DER_cert_to_PEM_cert(der).replace(" CERTIFICATE-", f" {label}-")


def _jks_entries(data: bytes, settings: Mapping[str, str], password_key: str) -> list[jks.Entry]:
    """As in Java, the password of the store only proves that it is intact, and may be left out."""
    if (password := settings.get(password_key)) and not jks.has_password(data, password):
        raise ValueError(f"{password_key} is wrong, or the file is damaged")
    return jks.read_entries(data)


def _jks_key_store(source: str, data: bytes, settings: Mapping[str, str]) -> KeyStore:
    password = settings.get(KEY_PASSWORD) or settings.get(KEYSTORE_PASSWORD)
    for protected_key, chain in _jks_entries(data, settings, KEYSTORE_PASSWORD):
        if protected_key is None or not chain:
            continue
        if key := jks.recover_key(protected_key, password or ""):
            return KeyStore(source, _pem_block("PRIVATE KEY", key), _parsed(chain))
        if not password:
            raise ValueError(f"{KEYSTORE_PASSWORD} is not set")
        state = "wrong" if settings.get(KEY_PASSWORD) else "not set, and the key has a password of its own"
        raise ValueError(f"{KEY_PASSWORD} is {state}")
    raise ValueError("has no private key with a certificate")


def _pkcs12(data: bytes, settings: Mapping[str, str], password_key: str) -> _Pkcs12:
    from cryptography.exceptions import UnsupportedAlgorithm
    from cryptography.hazmat.primitives.serialization import Encoding, pkcs12

    password = settings.get(password_key, "")
    if "\0" in password:
        raise ValueError(f"{password_key} contains a NUL character")
    try:
        # Ignore the parser's warnings, because they are about encodings that Java accepts.
        with warnings.catch_warnings(action="ignore"):
            store = pkcs12.load_pkcs12(data, password.encode() or None)
    except ValueError, TypeError, UnsupportedAlgorithm:
        raise ValueError(f"{password_key} is {'wrong' if password else 'not set'}, or the file is damaged") from None

    def parse(entry: pkcs12.PKCS12Certificate) -> Certificate:
        return parse_certificate(entry.certificate.public_bytes(Encoding.DER))

    others = store.additional_certs
    return _Pkcs12(
        _key_to_pem(store.key) if store.key else None,
        [parse(store.cert)] if store.cert else [],
        [parse(entry) for entry in others],
        # Keep only certificates with an alias of their own. keytool names the members of a chain by their subjects.
        [parse(entry) for entry in others if entry.friendly_name not in (None, parse(entry).subject.encode())],
    )


def _chain(own: Certificate, others: Iterable[Certificate]) -> list[Certificate]:
    """A certificate and its issuers. A store may contain unrelated certificates too."""
    newest_first = sorted(others, key=lambda each: -each.expiry_ms)
    chain = [own]
    while chain[-1].issuer != chain[-1].subject:
        issuer = next((each for each in newest_first if each not in chain and _has_issued(each, chain[-1])), None)
        if issuer is None:
            break
        chain.append(issuer)
    return chain


def _has_issued(issuer: Certificate, certificate: Certificate) -> bool:
    from cryptography.exceptions import InvalidSignature, UnsupportedAlgorithm
    from cryptography.x509 import load_der_x509_certificate as load

    if issuer.subject != certificate.issuer:
        return False
    try:
        load(certificate.der).verify_directly_issued_by(load(issuer.der))
    except InvalidSignature:
        return False
    except ValueError, TypeError, UnsupportedAlgorithm:
        pass  # the name decides if the signature cannot be checked
    return True


def _key_to_pem(key: PrivateKeyTypes) -> str:
    from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat

    return key.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption()).decode()


def _to_pem(certificates: Iterable[Certificate]) -> str:
    return "".join(ssl.DER_cert_to_PEM_cert(certificate.der) for certificate in certificates)
