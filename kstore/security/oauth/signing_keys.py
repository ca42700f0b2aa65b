"""The public keys of a provider, from its JSON Web Key Set (RFC 7517).

The type of a key decides its algorithms, and all are asymmetric. So a token cannot choose `none`, or HMAC with a public
key as the secret.
"""

import json
from typing import Any, NamedTuple

import jwt
from cryptography.hazmat.primitives.asymmetric import ec, ed448, ed25519, rsa
from jwt.utils import base64url_decode, base64url_encode

RSA_ALGORITHMS = ("RS256", "RS384", "RS512", "PS256", "PS384", "PS512")
CURVE_ALGORITHMS = {"P-256": "ES256", "P-384": "ES384", "P-521": "ES512", "Ed25519": "EdDSA", "Ed448": "EdDSA"}
ALGORITHMS = (*RSA_ALGORITHMS, *CURVE_ALGORITHMS.values())
PUBLIC_FIELDS = ("kty", "n", "e", "crv", "x", "y")
COORDINATE_BYTES = {"P-256": 32, "P-384": 48, "P-521": 66}
MIN_RSA_BITS = 2048

type PublicKey = rsa.RSAPublicKey | ec.EllipticCurvePublicKey | ed25519.Ed25519PublicKey | ed448.Ed448PublicKey


class SigningKey(NamedTuple):
    key_id: str | None
    algorithms: tuple[str, ...]
    public_key: PublicKey


class KeySet(NamedTuple):
    keys: list[SigningKey]
    left_out: list[str]  # the id of each other key, with the reason


def parse_key_set(document: bytes) -> KeySet:
    """Leaves out keys that are weak, damaged or for another use, as RFC 7517 asks. Raises ValueError."""
    try:
        content = json.loads(document)
    except ValueError, RecursionError:
        raise ValueError("the content is not JSON") from None
    match content:
        case {"keys": list(entries)}:
            return _parse_keys(entries)
        case {"jwks_uri": str(url)}:
            raise ValueError(f"this is the provider's description; its keys are at {url!r:.200}")
    raise ValueError('the content has no list "keys"')


def _parse_keys(entries: list[object]) -> KeySet:
    found = KeySet([], [])
    for entry in entries:
        # Some providers write null for an absent member.
        members = {name: each for name, each in entry.items() if each is not None} if isinstance(entry, dict) else {}
        try:
            found.keys.append(_parse_key(members))
        except (jwt.PyJWTError, KeyError, OverflowError, TypeError, ValueError) as error:
            reason = f"it lacks {error}" if isinstance(error, KeyError) else str(error)
            found.left_out.append(f"kid={members.get('kid')!r:.100} reason={reason!r:.200}")
    return found


def _parse_key(entry: dict[str, Any]) -> SigningKey:
    if entry.get("use", "sig") != "sig" or "verify" not in entry.get("key_ops", ["verify"]):
        raise ValueError("it is not for signatures")
    if entry["kty"] != "RSA" and entry.get("crv") not in CURVE_ALGORITHMS:
        raise ValueError(f"its type {entry.get('crv', entry['kty'])} is not supported")
    algorithms = RSA_ALGORITHMS if entry["kty"] == "RSA" else (CURVE_ALGORITHMS[entry["crv"]],)
    public = {name: entry[name] for name in PUBLIC_FIELDS if name in entry}
    if entry["kty"] == "EC":
        # Some providers drop a leading zero or add a sign byte.
        for name in ("x", "y"):
            number = int.from_bytes(base64url_decode(public[name]))
            public[name] = base64url_encode(number.to_bytes(COORDINATE_BYTES[entry["crv"]])).decode()
    key = jwt.PyJWK(public, algorithms[0]).key
    if isinstance(key, rsa.RSAPublicKey) and key.key_size < MIN_RSA_BITS:
        raise ValueError(f"it has {key.key_size} bits, fewer than {MIN_RSA_BITS}")
    return SigningKey(entry.get("kid"), algorithms, key)
