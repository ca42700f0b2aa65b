"""Which certificates count as about to expire."""

import pytest

from kstore.security.certificate import Certificate
from kstore.security.expiry import DAY_MS, MAX_OWN_AUTHORITIES, find_expiring
from kstore.security.key_stores import KeyStore, TrustStore


def certificate(subject: str, days: int, issuer: str = "") -> Certificate:
    return Certificate(b"", subject, issuer or subject, frozenset(), days * DAY_MS, b"")


OWN, ROOT = certificate("own", 100, "root"), certificate("root", 100)
BUNDLE = [certificate(f"public {number}", 1) for number in range(MAX_OWN_AUTHORITIES)]


@pytest.mark.parametrize(
    ("chain", "trusted", "verifies_peers", "expected"),
    [
        pytest.param([certificate("own", 14, "root")], [ROOT], True, [], id="in time"),
        pytest.param([certificate("own", 13, "root")], [ROOT], False, ["own"], id="own"),
        pytest.param([certificate("own", 1)], [certificate("own", 1)], True, ["own"], id="self-signed"),
        pytest.param([OWN], [certificate("root", -100)], False, ["root"], id="issuer"),
        pytest.param([OWN, certificate("root", 1, "top")], [], False, ["root"], id="intermediate"),
        pytest.param([OWN], [certificate("root", 99, "top"), certificate("top", 1)], False, ["top"], id="its issuer"),
        pytest.param([OWN, certificate("root", 1)], [ROOT, certificate("root", 1)], True, [], id="renewed"),
        pytest.param([OWN], [ROOT, certificate("of clients", 1)], True, ["of clients"], id="of clients"),
        pytest.param([OWN], [ROOT, certificate("unused", 1)], False, [], id="unused"),
        pytest.param([OWN], [ROOT, certificate("replaced", -15)], True, [], id="replaced"),
        pytest.param([OWN], [ROOT, *BUNDLE], True, [], id="public bundle"),
        pytest.param([], [certificate("root", 1)], True, ["root"], id="no key"),
    ],
)
def test_only_needed_certificates_count(
    chain: list[Certificate], trusted: list[Certificate], verifies_peers: bool, expected: list[str]
) -> None:
    key_store = KeyStore("", "", chain) if chain else None
    found = find_expiring(key_store, TrustStore("", trusted), 0, verifies_peers=verifies_peers)
    assert [each.subject for each in found] == expected
