"""Java's key store format JKS, which is Kafka's default type (JavaKeyStore.java, KeyProtector.java).

    file         magic:4  version:4  count:4  entry...  SHA-1 of the password, DIGEST_PHRASE and all before it:20
    entry        tag:4  alias:text  time:8, then for KEY_ENTRY  key:bytes  count:4  certificate..., else  certificate
    certificate  type:text (not in version 1)  DER:bytes
    key          EncryptedPrivateKeyInfo in DER, whose data are  salt:20  encrypted PKCS8  SHA-1 of password and key:20

A text has a length of two bytes before it, and bytes one of four. Passwords are hashed in UTF-16.
"""

import re
from hashlib import sha1
from typing import NamedTuple

MAGIC = b"\xfe\xed\xfe\xed"
DIGEST_PHRASE = b"Mighty Aphrodite"
DIGEST_BYTES = 20
KEY_ENTRY, CERTIFICATE_ENTRY = 1, 2
# The DER before the data of a key: the algorithm 1.3.6.1.4.1.42.2.17.1.1, and the header of an octet string.
KEY_HEADER = re.compile(
    rb"\x06\x0a\x2b\x06\x01\x04\x01\x2a\x02\x11\x01\x01(?:\x05\x00)?\x04(?:[\x00-\x7f]|\x81.|\x82..)", re.DOTALL
)


class Entry(NamedTuple):
    protected_key: bytes | None  # None for a trusted certificate
    chain: list[bytes]  # in DER, the entry's own certificate first


class _Reader:
    def __init__(self, data: bytes) -> None:
        self._data = data
        self._position = len(MAGIC)

    def take(self, size: int) -> bytes:
        start, self._position = self._position, self._position + size
        if self._position > len(self._data):
            raise ValueError("is damaged: it ends too early")
        return self._data[start : self._position]

    def number(self) -> int:
        return int.from_bytes(self.take(4))

    def skip_text(self) -> None:
        self.take(int.from_bytes(self.take(2)))

    def certificate(self, version: int) -> bytes:
        if version > 1:
            self.skip_text()
        return self.take(self.number())


def has_password(data: bytes, password: str) -> bool:
    """False if the password is wrong, or the file is damaged."""
    return sha1(_encoded(password) + DIGEST_PHRASE + data[:-DIGEST_BYTES]).digest() == data[-DIGEST_BYTES:]


def read_entries(data: bytes) -> list[Entry]:
    """Raises ValueError."""
    reader, entries = _Reader(data[:-DIGEST_BYTES]), []
    version = reader.number()
    for _ in range(reader.number()):
        if (tag := reader.number()) not in (KEY_ENTRY, CERTIFICATE_ENTRY):
            raise ValueError(f"is damaged: an entry has the unknown type {tag}")
        reader.skip_text()
        reader.take(8)
        key, count = (reader.take(reader.number()), reader.number()) if tag == KEY_ENTRY else (None, 1)
        entries.append(Entry(key, [reader.certificate(version) for _ in range(count)]))
    return entries


def recover_key(protected_key: bytes, password: str) -> bytes | None:
    """The private key in PKCS8. None if the password is wrong, or the key is damaged."""
    if (header := KEY_HEADER.search(protected_key)) is None:
        return None
    data, secret = protected_key[header.end() :], _encoded(password)
    block, encrypted, stream = data[:DIGEST_BYTES], data[DIGEST_BYTES:-DIGEST_BYTES], b""
    while len(stream) < len(encrypted):
        stream += (block := sha1(secret + block).digest())
    key = bytes(left ^ right for left, right in zip(encrypted, stream, strict=False))
    return key if sha1(secret + key).digest() == data[-DIGEST_BYTES:] else None


def _encoded(password: str) -> bytes:
    return password.encode("utf-16-be", "surrogatepass")
