"""Seeds and parsers of logins and their configuration, for test_parsers.py."""

from collections.abc import Callable
from datetime import UTC, datetime

from cryptography.hazmat.primitives.serialization import Encoding

from kstore.errors import ConfigError, SaslAuthenticationError
from kstore.security.authority import create_authority, issue
from kstore.security.certificate import parse_certificate
from kstore.security.jaas import Login, parse_module, parse_sections
from kstore.security.principal_mapping import PrincipalMapping
from kstore.security.sasl import PlainServer, SaslClient, ScramServer
from kstore.security.scram_credential import ScramCredential
from kstore.security.stores import CHAIN, KEY, read_key_store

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
    "jaas-module": lambda: of_text([MODULE], parse_module),
    "jaas-file": lambda: of_text(
        [b"A { %b };\n// c\nb.B {%b};" % (MODULE, MODULE)], lambda text: parse_sections(text, "")
    ),
    "mapping-rules": lambda: of_text(RULES, lambda text: PrincipalMapping(text).user_name("CN=a,OU=b")),
    "certificate": certificate,
    "pem": pem,
}
