"""Subjects, mapping rules and JAAS options have the same result as in Java."""

import ssl
from datetime import UTC, datetime

import pytest
from cryptography import x509
from cryptography.hazmat.primitives.hashes import SHA256
from cryptography.hazmat.primitives.serialization import Encoding
from cryptography.x509.name import _ASN1Type

from kstore.errors import ConfigError
from kstore.security.certificate import parse_certificate
from kstore.security.jaas import parse_module
from kstore.security.principal_mapping import PrincipalMapping
from tests.judge.secured_listeners import Pki
from tests.judge.tools import KafkaTools

pytestmark = [pytest.mark.kafka, pytest.mark.full]

VALUES = [
    "a b",
    'a,b+c"d\\e<f>g;h=i#j',
    "#a",
    "  a  ",
    " ",
    "\ra\nb\r",
    "a\0b",
    "M\u00fcller \u65e5\U0001f600",
    "a/b@c",
]
SUBJECTS = ["CN=Alice,OU=Apps,O=X", "CN=a\\,b,OU=x/y", "CN=\u00dcber", "CN=a\rb", "CN=a\n", "OU=x", ""]
RULES = [
    "DEFAULT",
    "",
    " , DEFAULT ,",
    "RULE:^CN=(.*?),OU=Apps.*$/$1/L, RULE:^CN=(.*?),OU=(.*?)$/$1@$2/U,DEFAULT",
    "RULE:^.*[Cc][Nn]=([a-zA-Z0-9.]*).*$/$1/L",
    "RULE:(.*)/$1@x/",
    "RULE:(.*?)/-/",
    "RULE:CN=(.*?)/$1/",
    r"RULE:^CN=((\\, *|\w)+)(,.*|$)/$1/",
    r"RULE:.*OU=(x\/y)/\$$1\/$0/",
    "RULE:CN=(.*)/$12$2/",
    "RULE:CN=(x)?(.*)/$1$02/",
    r"RULE:^(?i)cn=(?<name>\p{Alpha}+)[\p{Punct}\w]*\z/${name}/",
    r"RULE:\QCN=a\,\E([^,]++).*/$1/",
    r"RULE:^CN=([\w-.]+).*$/$1/",
    r"RULE:^CN=([\d-z]*)([^\s-=]*).*$/$1+$2/",
    r"RULE:^CN=([\p{Blank}-z]*).*$/<$1>/",
    r"RULE:^CN=([a-c-z\h\x41-\x43-e]*).*$/<$1>/",
    r"RULE:^CN=([!-\p{Alpha}]*).*$/$1/",
    "RULE:CN=([^,]*)$/$1/",
    "RULE:CN=.*/$1/",
    "RULE:(/x/",
    "RULE:(.*)/$1",
    "RULE:(.*)/$1/LU",
    "RULE:(.*)/$1/L/",
    "DEFAULT DEFAULT",
    "default",
]
OPTIONS = [
    'password="a b";',
    "password='a\"b';",
    "password = a-b_c$.1 ;",
    r'password="\"\\\n\t\101\7\q\477";',
    'password="a//b/*c*/;" /* x */; // y',
    'password="1" // c\n password="2";',
    '"password"="";',
    'password="${x}\u00e4";',
    'password="a"',
    'password="a;',
    "password;",
    'password="a"; b.B required;',
]


def java(tools: KafkaTools, *words: str) -> str | None:
    result = tools.run("AuthenticationJudge", *words)
    return None if result.startswith("refused: ") else result


def names() -> list[x509.Name]:
    oids = [oid for name, oid in vars(x509.NameOID).items() if name.isupper()]
    every = [x509.NameAttribute(oid, "ab") for oid in (*oids, x509.ObjectIdentifier("2.999.300"))]
    common = [x509.NameAttribute(x509.NameOID.COMMON_NAME, value) for value in VALUES]
    kinds = (_ASN1Type.T61String, _ASN1Type.BMPString, _ASN1Type.UniversalString, _ASN1Type.VisibleString)
    common += [x509.NameAttribute(x509.NameOID.COMMON_NAME, text, kind) for kind in kinds for text in ("a", "\u00e4")]
    return [
        x509.Name(every),
        x509.Name([x509.RelativeDistinguishedName(every)]),
        *(x509.Name([each]) for each in common),
    ]


def test_subjects(tools_39: KafkaTools, pki: Pki) -> None:
    key, expiry = pki.authority.key, datetime(2051, 2, 3, tzinfo=UTC)
    ours, theirs = [], []
    for name in names():
        builder = x509.CertificateBuilder(name, name, key.public_key(), 1, datetime(2020, 1, 1, tzinfo=UTC), expiry)
        certificate = parse_certificate(builder.sign(key, SHA256()).public_bytes(Encoding.DER))
        assert certificate.expiry_ms == expiry.timestamp() * 1000
        ours.append(certificate.subject)
        theirs.append(java(tools_39, "subject", ssl.DER_cert_to_PEM_cert(certificate.der)))
    assert ours == theirs
    assert "1.2.840.113549.1.9.1=#16026162" in ours[0]


@pytest.mark.parametrize("rules", RULES)
def test_mapping_rules(tools_39: KafkaTools, rules: str) -> None:
    for subject in SUBJECTS:
        try:
            name = PrincipalMapping(rules).user_name(subject)
        except ConfigError:
            name = None
        assert name == java(tools_39, "map", rules, subject), subject


@pytest.mark.parametrize("pattern", ["[a-z&&[^b]]", "[a[b]]", r"\p{L}", r"(?U)\w"])
def test_pattern_with_other_meaning_in_python_is_refused(pattern: str) -> None:
    with pytest.raises(ConfigError, match=r"kstore .*support"):
        PrincipalMapping(f"RULE:{pattern}/x/")


@pytest.mark.parametrize("options", OPTIONS)
def test_jaas_options(tools_39: KafkaTools, options: str) -> None:
    text = f"a.Module REQUIRED {options}"
    try:
        password = parse_module(text).options["password"]
    except ConfigError:
        password = None
    assert password == java(tools_39, "password", text)
