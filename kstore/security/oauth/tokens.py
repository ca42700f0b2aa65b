"""Validates JSON Web Tokens (BrokerJwtValidator.java, OAuthBearerUnsecuredValidatorCallbackHandler.java).

PyJWT parses a token and verifies its signature. The claims are checked here, because Kafka's rules differ from PyJWT's,
and because the time is an argument. Keys and addresses in a token's header are never used.
"""

import re
from collections.abc import Mapping, Sequence
from contextlib import suppress
from typing import NamedTuple

import jwt

from kstore.security.oauth.mechanism import Identity, TokenError, UnknownKeyError
from kstore.security.oauth.settings import SignedRules, UnsignedRules
from kstore.security.oauth.signing_keys import ALGORITHMS, SigningKey

# Limit on the signature checks for one token, because a token without a key id fits many keys.
MAX_TRIED_KEYS = 8
MAX_TIME_S = 2**63 // 1000
# The characters that Java's String.trim removes.
BLANKS = "".join(map(chr, range(33)))
NOT_IN_NAMES = re.compile(r"[\x00-\x1f\ud800-\udfff]")

type Claims = Mapping[str, object]


class _Parts(NamedTuple):
    header: Mapping[str, object]
    claims: Claims
    signature: bytes


def validate_signed(token: bytes, rules: SignedRules, keys: Sequence[SigningKey], now_ms: int) -> Identity:
    """Raises TokenError."""
    header, claims, _ = _parse(token)
    _verify_signature(token, header, keys)
    _time_ms(claims, "iat")  # required, but it may be in the future
    _check_past(claims, "nbf", now_ms + rules.skew_ms)
    if rules.issuer is not None and claims.get("iss") != rules.issuer:
        raise TokenError(f"the issuer is {claims.get('iss')!r:.200}, expected {rules.issuer!r}")
    if rules.audiences is not None:
        _check_audience(claims, rules.audiences)
    _scopes(claims, rules.scope_claim)  # Only their form counts, because ACLs give the permissions.
    return _identity(claims, rules.subject_claim, now_ms)


def validate_unsigned(token: bytes, rules: UnsignedRules, now_ms: int) -> Identity:
    """Raises TokenError."""
    header, claims, signature = _parse(token)
    if header.get("alg") != "none" or signature:
        raise TokenError("it is signed, and the listener takes only unsigned tokens")
    _check_past(claims, "iat", now_ms + rules.skew_ms)
    if missing := rules.required_scopes.difference(_scopes(claims, rules.scope_claim)):
        raise TokenError(f"it lacks the scopes {sorted(missing)}")
    return _identity(claims, rules.subject_claim, now_ms)


def _parse(token: bytes) -> _Parts:
    try:
        parts = jwt.decode_complete(token, options={"verify_signature": False})
    except (jwt.PyJWTError, RecursionError) as error:
        raise TokenError(f"it is not a valid JWT: {str(error)!r:.100}") from None
    return _Parts(parts["header"], parts["payload"], parts["signature"])


def _verify_signature(token: bytes, header: Mapping[str, object], keys: Sequence[SigningKey]) -> None:
    algorithm, key_id = header.get("alg"), header.get("kid")
    if algorithm not in ALGORITHMS:
        raise TokenError(f"the algorithm {algorithm!r:.20} is not accepted")
    named = [key for key in keys if key_id in (None, key.key_id)]
    for key in [each for each in named if algorithm in each.algorithms][:MAX_TRIED_KEYS]:
        with suppress(jwt.PyJWTError):
            jwt.api_jws.decode(token, jwt.Key.load(key.public_key, algorithm), [algorithm])
            return
    if key_id is None or not named:
        raise UnknownKeyError(f"its key is unknown, kid={key_id!r:.100}")
    # The provider may have replaced the key and kept its id.
    raise UnknownKeyError(f"the signature is wrong, kid={key_id!r:.100}")


def _check_audience(claims: Claims, expected: frozenset[str]) -> None:
    if not expected and claims.get("aud") is None:
        return
    if expected.isdisjoint(_strings(claims, "aud")):
        raise TokenError(f"the audience is {claims.get('aud')!r:.200}, expected {sorted(expected) or 'none'}")


def _check_past(claims: Claims, name: str, latest_ms: int) -> None:
    if claims.get(name) is not None and (early_ms := _time_ms(claims, name) - latest_ms) > 0:
        raise TokenError(f"it is valid only in {early_ms} ms ({name}); check the clocks")


def _identity(claims: Claims, subject_claim: str, now_ms: int) -> Identity:
    subject = claims.get(subject_claim)
    name = subject.strip(BLANKS) if isinstance(subject, str) else ""
    if not name or NOT_IN_NAMES.search(name):
        raise TokenError(f"the claim {subject_claim} is missing or not a name")
    # The clock skew does not count, because the session ends with the token, and clients take a lifetime of 0 for
    # "unlimited".
    expiry_ms = _time_ms(claims, "exp")
    if expiry_ms <= now_ms:
        raise TokenError(f"it expired {now_ms - expiry_ms} ms ago, subject={name!r:.100}")
    return Identity(name, expiry_ms)


def _time_ms(claims: Claims, name: str) -> int:
    seconds = claims.get(name)
    if not isinstance(seconds, int | float) or isinstance(seconds, bool) or not 0 <= seconds <= MAX_TIME_S:
        raise TokenError(f"the claim {name} is missing or not a time")
    return round(1000 * seconds)


def _scopes(claims: Claims, name: str) -> list[str]:
    return [each.strip(BLANKS) for each in _strings(claims, name)]


def _strings(claims: Claims, name: str) -> list[str]:
    """The entries of a claim that is a string or a list. Other claims have none."""
    value = claims.get(name)
    if not isinstance(value, list):
        return [value] if isinstance(value, str) else []
    if not all(isinstance(each, str) for each in value):
        raise TokenError(f"the claim {name} has an entry that is not a string")
    return value
