"""The public keys of a provider, from its JSON Web Key Set (RFC 7517).

The type of a key decides its algorithms, and all are asymmetric. So a token cannot choose `none`, or HMAC with a public
key as the secret.
"""

import json
from typing import Any, NamedTuple

import jwt
from cryptography.hazmat.primitives.asymmetric import ec, ed448, ed25519, rsa

RSA_ALGORITHMS = ("RS256", "RS384", "RS512", "PS256", "PS384", "PS512")
CURVE_ALGORITHMS = {"P-256": "ES256", "P-384": "ES384", "P-521": "ES512", "Ed25519": "EdDSA", "Ed448": "EdDSA"}
ALGORITHMS = (*RSA_ALGORITHMS, *CURVE_ALGORITHMS.values())
PUBLIC_FIELDS = ("kty", "n", "e", "crv", "x", "y")
MIN_RSA_BITS = 2048

PublicKey = rsa.RSAPublicKey | ec.EllipticCurvePublicKey | ed25519.Ed25519PublicKey | ed448.Ed448PublicKey


class SigningKey(NamedTuple):
    key_id: str | None
    algorithms: tuple[str, ...]
    public_key: PublicKey


def parse_key_set(document: bytes) -> list[SigningKey]:
    """Leaves out keys that are weak, damaged or for another use, as RFC 7517 asks. Raises ValueError."""
    try:
        content = json.loads(document)
    except (ValueError, RecursionError):
        raise ValueError("the content is not JSON") from None
    match content:
        case {"keys": list(entries)}:
            return [key for entry in entries if isinstance(entry, dict) and (key := _parse_key(entry))]
        case {"jwks_uri": str(url)}:
            raise ValueError(f"this is the provider's description; its keys are at {url!r:.200}")
    raise ValueError('the content has no list "keys"')


def _parse_key(entry: dict[str, Any]) -> SigningKey | None:
    try:
        if entry.get("use", "sig") != "sig" or "verify" not in entry.get("key_ops", ["verify"]):
            return None
        algorithms = RSA_ALGORITHMS if entry["kty"] == "RSA" else (CURVE_ALGORITHMS[entry["crv"]],)
        key = jwt.PyJWK({name: entry[name] for name in PUBLIC_FIELDS if name in entry}, algorithms[0]).key
    except (jwt.PyJWTError, KeyError, TypeError, ValueError):
        return None
    if isinstance(key, rsa.RSAPublicKey) and key.key_size < MIN_RSA_BITS:
        return None
    return SigningKey(entry.get("kid"), algorithms, key)
