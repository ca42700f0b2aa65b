"""The subject, alternative names and expiry of an X.509 certificate (RFC 5280, section 4.1).

OpenSSL verifies certificates. This module only reads them, because the subject must be written as Java's
X500Principal.getName does, which needs the encoded values. Mapping rules and ACLs contain that spelling.

    DER element   [ tag: 1 | length below 128, or 128 + n and n bytes of length | content ]
"""

import re
from datetime import UTC, datetime
from typing import NamedTuple

VERSION_TAG, EXTENSIONS_TAG, UTC_TIME_TAG = 0xA0, 0xA3, 0x17
SUBJECT_ALT_NAME = "2.5.29.17"

# The keywords of RFC 2253. Other attributes, such as an e-mail address, are written as number and hex.
KEYWORDS = {
    "2.5.4.3": "CN",
    "2.5.4.6": "C",
    "2.5.4.7": "L",
    "2.5.4.8": "ST",
    "2.5.4.9": "STREET",
    "2.5.4.10": "O",
    "2.5.4.11": "OU",
    "0.9.2342.19200300.100.1.1": "UID",
    "0.9.2342.19200300.100.1.25": "DC",
}
# The tags of UTF8String, PrintableString, T61String, IA5String, GeneralString and BMPString, as Java 25 decodes them.
ENCODINGS = {0x0C: "utf-8", 0x13: "latin-1", 0x14: "latin-1", 0x16: "latin-1", 0x1B: "latin-1", 0x1E: "utf-16-be"}
SPECIAL = re.compile(r'[,=+<>#;"\\]|\A[ \r]+|(?<![ \r])[ \r]+\Z')


class Certificate(NamedTuple):
    der: bytes
    subject: str
    issuer: str
    alternative_names: frozenset[bytes]  # as they are encoded
    expiry_ms: int
    public_key: bytes  # as it is encoded


class _Element(NamedTuple):
    tag: int
    content: bytes
    encoded: bytes


def parse_certificate(der: bytes) -> Certificate:
    """Parses a certificate in DER. Raises ValueError."""
    (certificate,) = _elements(der)
    signed, _algorithm, _signature = _elements(certificate.content)
    fields = [field for field in _elements(signed.content) if field.tag != VERSION_TAG]
    _serial, _algorithm, issuer, validity, subject, key, *optional = fields
    _not_before, not_after = _elements(validity.content)
    names = frozenset(name for field in optional if field.tag == EXTENSIONS_TAG for name in _alternative_names(field))
    return Certificate(der, _name(subject), _name(issuer), names, _time_ms(not_after), key.encoded)


def _elements(data: bytes) -> list[_Element]:
    elements = []
    position = 0
    while position < len(data):
        tag, length = data[position : position + 2]
        start = position + 2
        if length >= 0x80:
            start += length - 0x80
            length = int.from_bytes(data[position + 2 : start])
        end = start + length
        if end > len(data):
            raise ValueError("an element is truncated")
        elements.append(_Element(tag, data[start:end], data[position:end]))
        position = end
    return elements


def _name(name: _Element) -> str:
    parts = reversed(_elements(name.content))
    return ",".join("+".join(map(_attribute, _elements(part.content))) for part in parts)


def _attribute(attribute: _Element) -> str:
    identifier, value = _elements(attribute.content)
    oid = _oid(identifier)
    if oid not in KEYWORDS or value.tag not in ENCODINGS:
        return f"{KEYWORDS.get(oid, oid)}=#{value.encoded.hex()}"
    text = value.content.decode(ENCODINGS[value.tag], errors="replace")
    escaped = SPECIAL.sub(lambda found: "\\" + "\\".join(found[0]), text).replace("\0", "\\00")
    return f"{KEYWORDS[oid]}={escaped}"


def _oid(identifier: _Element) -> str:
    """Decodes an object identifier to dotted form. Numbers have 7 bits in each byte. The first one stands for two."""
    numbers, number = [], 0
    for byte in identifier.content:
        number = number << 7 | byte & 0x7F
        if byte < 0x80:
            numbers.append(number)
            number = 0
    first, *others = numbers
    root = min(first // 40, 2)
    return ".".join(map(str, (root, first - 40 * root, *others)))


def _alternative_names(field: _Element) -> list[bytes]:
    (extensions,) = _elements(field.content)
    for extension in _elements(extensions.content):
        identifier, *_critical, value = _elements(extension.content)
        if _oid(identifier) == SUBJECT_ALT_NAME:
            (names,) = _elements(value.content)
            return [name.encoded for name in _elements(names.content)]
    return []


def _time_ms(time: _Element) -> int:
    text = time.content.decode("ascii")
    if time.tag == UTC_TIME_TAG:
        text = ("20" if text < "50" else "19") + text
    return int(datetime.fromisoformat(f"{text[:8]}T{text[8:]}").replace(tzinfo=UTC).timestamp()) * 1000
