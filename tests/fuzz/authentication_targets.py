"""Seeds and parsers of logins and their configuration, for test_parsers.py."""

from collections.abc import Callable
from datetime import UTC, datetime

from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey
from cryptography.hazmat.primitives.serialization import Encoding
from jwt.algorithms import OKPAlgorithm
from jwt.utils import base64url_encode

from kstore.errors import ConfigError, SaslAuthenticationError
from kstore.security.authority import create_authority, issue
from kstore.security.certificate import parse_certificate
from kstore.security.jaas import Login, parse_module, parse_sections
from kstore.security.key_stores import CHAIN, KEY, read_key_store
from kstore.security.oauth.mechanism import BearerServer
from kstore.security.oauth.settings import KeySource, SignedRules
from kstore.security.oauth.signing_keys import parse_key_set
from kstore.security.oauth.tokens import validate_signed
from kstore.security.principal_mapping import PrincipalMapping
from kstore.security.sasl import PlainServer, SaslClient, ScramServer
from kstore.security.scram_credential import ScramCredential

# Seeds, parser, and the errors with which it may refuse.
Parts = tuple[list[bytes], Callable[[bytes], object], tuple[type[Exception], ...]]

MODULE = rb"""a.Module required /* c */ name=word user_a="p\"\101" b='c';"""
RULES = [rb"RULE:^CN=(.*?),OU=(?<u>[\p{Alpha}.]+)$/$1@${u}/L, DEFAULT", rb"RULE:(?i)\Qcn\E=(\w{1,9}).*/\$$12/U"]
NOW = datetime(2025, 1, 1, tzinfo=UTC)
SCRAM = "SCRAM-SHA-256"


def plain() -> Parts:
    good = [b"\0a\0password", b"a\0a\0password"]

    def parse(data: bytes) -> None:
        PlainServer({"a": "password"}).respond(data)
        assert data in good

    return good, parse, (SaslAuthenticationError,)


def scram_server() -> Parts:
    credential = ScramCredential.from_password(SCRAM, "password")

    def parse(data: bytes) -> None:
        server = ScramServer(SCRAM, lambda _name, _mechanism: credential)
        first, _, final = data.partition(b"|")
        server.respond(final.replace(b"@", server.respond(first).partition(b",")[0]))
        raise AssertionError("a login without the password")

    return [b"n,a=a=2C,n=a=2C,r=abc,x=y|c=biws,@,p=" + b"A" * 43 + b"="], parse, (SaslAuthenticationError,)


def scram_client() -> Parts:
    def parse(data: bytes) -> None:
        client = SaslClient(SCRAM, Login("a", "password"))
        client.respond(data.replace(b"@", client.first_token().rpartition(b",")[2]))

    # Too few iterations, because the hashing would take most of the time.
    return [b"@abc,s=c2FsdA==,i=1,x=y"], parse, (SaslAuthenticationError,)


def bearer() -> Parts:
    """Signs each mutated header and payload, so that they reach the checks behind the signature."""
    key = Ed25519PrivateKey.from_private_bytes(bytes(32))
    keys, _ = parse_key_set(b'{"keys":[%b]}' % OKPAlgorithm.to_jwk(key.public_key()).encode())
    rules = SignedRules(KeySource("", 0, 0, 0, {}), "sub", "scope", 0, "i", frozenset("a"))

    def parse(data: bytes) -> None:
        signed = b".".join(map(base64url_encode, data.split(b"|")))
        server = BearerServer(lambda token: validate_signed(token, rules, keys, 5000))
        server.respond(b"n,,\1auth=Bearer %b.%b\1\1" % (signed, base64url_encode(key.sign(signed))))
        assert (server.user_name is None) != (server.refusal is None)

    claims = b'{"sub":"s","iss":"i","aud":["a"],"iat":1,"nbf":1.5,"exp":9e9,"scope":["x"]}'
    return (
        [b'{"alg":"EdDSA"}|' + claims, b'{"alg":"EdDSA","kid":"k","crit":["b64"],"b64":true}|{}'],
        parse,
        (SaslAuthenticationError,),
    )


def certificate() -> Parts:
    own = issue(create_authority("a", now=NOW, days=1), "b", ["host", "::1"], now=NOW, days=1)
    return [own.certificate.public_bytes(Encoding.DER)], parse_certificate, (ValueError,)


def pem() -> Parts:
    own = create_authority("a", now=NOW, days=1)
    return of_text([own.key_pem + own.certificate_pem], lambda text: read_key_store({KEY: text, CHAIN: text}))


def of_text(seeds: list[bytes], parse: Callable[[str], object]) -> Parts:
    return seeds, lambda data: parse(data.decode("latin-1")), (ConfigError,)


TARGETS: dict[str, Callable[[], Parts]] = {
    "sasl-plain": plain,
    "sasl-scram-server": scram_server,
    "sasl-scram-client": scram_client,
    "sasl-oauthbearer": bearer,
    "jaas-module": lambda: of_text([MODULE], parse_module),
    "jaas-file": lambda: of_text(
        [b"A { %b };\n// c\nb.B {%b};" % (MODULE, MODULE)], lambda text: parse_sections(text, "")
    ),
    "mapping-rules": lambda: of_text(RULES, lambda text: PrincipalMapping(text).user_name("CN=a,OU=b")),
    "certificate": certificate,
    "pem": pem,
}
