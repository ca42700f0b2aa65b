"""A table of good and bad tokens. kstore and Kafka 4.3 get the same configuration and the same tokens."""

import json
import time
from base64 import urlsafe_b64encode
from collections.abc import Iterator
from pathlib import Path
from typing import Any, NamedTuple

import jwt
import pytest
from cryptography.hazmat.primitives.asymmetric import ec, ed25519, rsa

from kstore.protocol.messages.sasl_authenticate import SaslAuthenticateRequest
from kstore.server.config.oauth.classes import UNSIGNED_HANDLER
from tests.fix_broker import Client, StartBroker
from tests.fix_tls import is_served
from tests.judge.java import QUICK_JVM, free_port
from tests.judge.kafka import KafkaBroker
from tests.judge.oauth import ALLOWED_URLS, bearer, listener_config, present, verdict

ACCEPTED, REFUSED, FAILED = "accepted", "refused", "failed"
SKEW_S = 600
LISTENERS = ("STRICT", "LOOSE", "UNSIGNED")


class Case(NamedTuple):
    name: str
    token: str | SaslAuthenticateRequest
    verdict: str
    listener: str = "STRICT"
    of_kafka: str | None = None  # if it differs


class Provider:
    def __init__(self, file: Path) -> None:
        self.url = file.as_uri()
        self.keys: dict[str, Any] = {
            "rsa": rsa.generate_private_key(65537, 2048),
            "weak": rsa.generate_private_key(65537, 1024),
            "p384": ec.generate_private_key(ec.SECP384R1()),
            "ed": ed25519.Ed25519PrivateKey.generate(),
            **{name: ec.generate_private_key(ec.SECP256R1()) for name in ("ec", "enc", "foreign")},
            "odd": ec.derive_private_key(379, ec.SECP256R1()),  # Its x begins with a zero byte.
            "secret": b"s" * 32,
            "none": None,
        }
        published = {"rsa": "RS256", "weak": "RS256", "ec": "ES256", "p384": "ES384", "ed": "EdDSA"}
        entries = [self.public(*each) for each in published.items()]
        entries += [self.public("enc", "ES256") | {"use": "enc"}, {"kty": "future"}, {"kty": "RSA", "n": 1}]
        entries.append({"kty": "oct", "kid": "secret", "k": encode(self.keys["secret"])})
        odd, x = self.public("odd", "ES256"), self.keys["odd"].public_key().public_numbers().x
        entries += [odd | {"kid": name, "x": encode(x.to_bytes(size))} for name, size in (("short", 31), ("long", 33))]
        entries.append(odd | {"kid": "nulls", "use": None, "key_ops": None})
        file.write_text(json.dumps({"keys": entries}))

    def public(self, key: str, algorithm: str) -> dict[str, Any]:
        return jwt.get_algorithm_by_name(algorithm).to_jwk(self.keys[key].public_key(), as_dict=True) | {"kid": key}

    def token(self, algorithm: str = "ES256", key: str = "ec", header: Any = None, **claims: object) -> str:
        now = int(time.time())
        claims = {"iss": "issuer", "aud": "kafka", "sub": "alice", "iat": now, "exp": now + 3600} | claims
        header = {"alg": algorithm} | ({"kid": key} if header is None else header)
        parts = (header, {name: value for name, value in claims.items() if value is not None})
        signed = ".".join(encode(json.dumps(each).encode()) for each in parts)
        return f"{signed}.{encode(jwt.get_algorithm_by_name(algorithm).sign(signed.encode(), self.keys[key]))}"

    def config(self, ports: dict[str, int]) -> dict[str, str]:
        keys = {"jwks.endpoint.url": self.url, "clock.skew.seconds": str(SKEW_S)}
        options = 'unsecuredValidatorPrincipalClaimName="name" unsecuredValidatorRequiredScope="read"'
        protocols = "PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,"
        return {
            "listeners": ",".join(f"{name}://127.0.0.1:{port}" for name, port in ports.items()),
            "listener.security.protocol.map": protocols + ",".join(f"{name}:SASL_PLAINTEXT" for name in LISTENERS),
            "connection.failed.authentication.delay.ms": "0",
            **listener_config("STRICT", keys | {"expected.issuer": "issuer", "expected.audience": "kafka, second"}),
            **listener_config("LOOSE", keys | {"sub.claim.name": "name", "scope.claim.name": "scp"}),
            "listener.name.loose.sasl.oauthbearer.allow.unverified.issuer": "true",
            **listener_config("UNSIGNED", {}, UNSIGNED_HANDLER, options),
        }


def encode(data: bytes) -> str:
    return urlsafe_b64encode(data).decode().rstrip("=")


def signature_cases(provider: Provider) -> Iterator[Case]:
    token = provider.token
    for algorithm, key in {"RS256": "rsa", "RS512": "rsa", "PS256": "rsa", "ES256": "ec", "ES384": "p384"}.items():
        yield Case(algorithm, token(algorithm, key), ACCEPTED)
    yield Case("EdDSA", token("EdDSA", "ed"), ACCEPTED)
    yield Case("no key id", token(header={}), ACCEPTED)
    yield Case("type at+jwt", token(header={"kid": "ec", "typ": "at+jwt"}), ACCEPTED)
    yield Case("none", token("none", "none", {"kid": "ec"}), REFUSED)
    yield Case("HS256 with the id of a public key", token("HS256", "secret", {"kid": "rsa"}), REFUSED)
    yield Case("HS256 with a published secret", token("HS256", "secret"), REFUSED, of_kafka=ACCEPTED)
    yield Case("foreign key", token(key="foreign", header={"kid": "ec"}), REFUSED)
    yield Case("unknown key id", token(key="foreign"), REFUSED)
    yield Case("key in the header", token(key="foreign", header={"jwk": provider.public("foreign", "ES256")}), REFUSED)
    yield Case("id of another key", token(header={"kid": "rsa"}), REFUSED)
    yield Case("another curve", token("ES256", "p384"), REFUSED)
    yield Case("weak key", token("RS256", "weak"), REFUSED)
    yield Case("key for encryption", token(key="enc"), REFUSED)
    yield Case("critical extension", token(header={"kid": "ec", "crit": ["x"], "x": 1}), REFUSED)
    yield Case("algorithm is a list", token(header={"alg": []}), REFUSED)
    signed = token(sub="admin").rpartition(".")[0]
    yield Case("changed claims", f"{signed}.{token().rpartition('.')[2]}", REFUSED)
    yield Case("no signature", f"{signed}.", REFUSED)
    yield Case("opaque", "opaque", REFUSED)
    yield Case("deep JSON", f"{encode(b'[' * 5000)}.e30.AAAA", REFUSED)


def claim_cases(provider: Provider) -> Iterator[Case]:
    token, now = provider.token, int(time.time())
    good: dict[str, list[Any]] = {
        "iat": [now + 2000],
        "exp": [now + 1000.5],
        "nbf": [now - 1, now + SKEW_S - 1],
        "aud": ["second", ["other", "kafka"]],
        "sub": ["\uae40"],
        "scope": ["a b", ["a", "b"], [], 1],
    }
    bad: dict[str, list[Any]] = {
        "iat": [None, "1", -1],
        "exp": [None, now - 2 * SKEW_S, str(now + 1000), True, float("inf")],
        "nbf": [now + 2 * SKEW_S, "1"],
        "iss": [None, "other", "iss", ["issuer"]],
        "aud": [None, "other", "kaf", [], ["kafka", 1]],
        "sub": [None, "", " ", 1],
    }
    for table, expected in ((good, ACCEPTED), (bad, REFUSED)):
        for name, values in table.items():
            yield from (Case(f"{name}={value!r}", token(**{name: value}), expected) for value in values)
    yield Case("expired within the skew", token(iat=now - 9, exp=now - 1), REFUSED, of_kafka=ACCEPTED)
    yield Case("line break in the subject", token(sub="a\nb"), REFUSED, of_kafka=ACCEPTED)
    yield Case("any issuer", token(name="a", sub=None, aud=None, iss="other", scope=""), ACCEPTED, "LOOSE")
    yield Case("unexpected audience", token(name="a"), REFUSED, "LOOSE")
    yield Case("no claim for the name", token(aud=None), REFUSED, "LOOSE")
    yield Case("empty claim for the scope", token(name="a", aud=None, scp=""), ACCEPTED, "LOOSE", REFUSED)
    for scope in ("", [""], ["a", "a"]):
        yield Case(f"scope={scope!r}", token(scope=scope), ACCEPTED, of_kafka=REFUSED)
    for key in ("short", "long", "nulls"):
        yield Case(f"key: {key}", token(key="odd", header={"kid": key}), ACCEPTED)


def unsigned_cases(provider: Provider) -> Iterator[Case]:
    usual: dict[str, Any] = {"name": "a", "scope": ["read"]}
    yield Case("signed", provider.token(**usual), REFUSED, "UNSIGNED")
    yield Case("unsigned", provider.token("none", "none", iat=None, **usual), ACCEPTED, "UNSIGNED")
    for claim in ({"name": None}, {"scope": "write"}, {"exp": 1}, {"iat": time.time() + 2000}):
        yield Case(f"unsigned, {claim}", provider.token("none", "none", **usual | claim), REFUSED, "UNSIGNED")


def message_cases(provider: Provider) -> Iterator[Case]:
    yield Case("own authorization id", bearer(provider.token(sub=" alice "), "a=alice"), ACCEPTED)
    yield Case("other authorization id", bearer(provider.token(), "a=admin"), FAILED)
    yield Case("extensions", bearer(provider.token(), extensions="a=b c\1port=1\1"), ACCEPTED)
    for message in (b"", b"\1", b"n,,\1a=b\1\1", b"n,,\1auth=Bearer \1\1"):
        yield Case(repr(message), SaslAuthenticateRequest(auth_bytes=message), FAILED)


def check(provider: Provider, ports: dict[str, int], *, is_kafka: bool) -> None:
    cases = [case for make in (signature_cases, claim_cases, unsigned_cases, message_cases) for case in make(provider)]
    found = {case.name: verdict(ports[case.listener], case.token) for case in cases}
    assert found == {case.name: (is_kafka and case.of_kafka) or case.verdict for case in cases}
    print(len(found), "cases")
    with Client(ports["STRICT"]) as client:
        assert 3_500_000 < present(client, provider.token()).session_lifetime_ms <= 3_600_000
        assert present(client, provider.token(exp=int(time.time()) + 7200)).session_lifetime_ms > 7_000_000
        assert is_served(client)
    with Client(ports["STRICT"]) as client:
        present(client, provider.token())
        assert "Cannot change principals" in present(client, provider.token(sub="admin")).error_message
        assert client.is_closed_by_the_broker()


def test_kstore(
    start_broker: StartBroker, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    monkeypatch.setattr("kstore.server.authentication.provider_keys.DEMAND_INTERVAL_S", 0)
    provider, ports = Provider(tmp_path / "keys.json"), {name: free_port() for name in ("PLAINTEXT", *LISTENERS)}
    start_broker(overrides=provider.config(ports))
    check(provider, ports, is_kafka=False)
    for key in ("weak", "enc", "secret"):
        assert caplog.text.count(f"STRICT: OAuth key left out, kid={key!r}") == 1


@pytest.mark.kafka
@pytest.mark.slow
def test_kafka(tmp_path: Path) -> None:
    provider = Provider(tmp_path / "keys.json")
    kafka = KafkaBroker("4.3.0", tmp_path / "data", jvm_flags=[*QUICK_JVM, f"{ALLOWED_URLS}={provider.url}"])
    ports = {"PLAINTEXT": kafka.port, "CONTROLLER": kafka.controller_port} | {name: free_port() for name in LISTENERS}
    kafka.overrides = provider.config(ports)
    kafka.overrides["advertised.listeners"] = kafka.overrides["listeners"]
    with kafka:
        check(provider, ports, is_kafka=True)
