"""The rules by which a listener accepts tokens. `server/config/oauth` reads them from Kafka's keys."""

from collections.abc import Mapping
from dataclasses import dataclass, field


@dataclass(frozen=True)
class KeySource:
    """The place of the provider's public keys (JWKS)."""

    url: str
    refresh_ms: int
    backoff_ms: int
    max_backoff_ms: int
    tls_settings: Mapping[str, str] = field(repr=False)


@dataclass(frozen=True)
class SignedRules:
    keys: KeySource
    subject_claim: str
    scope_claim: str
    skew_ms: int
    issuer: str | None  # None accepts all
    audiences: frozenset[str] | None  # None accepts all; empty accepts only tokens without an audience


@dataclass(frozen=True)
class UnsignedRules:
    subject_claim: str
    scope_claim: str
    skew_ms: int
    required_scopes: frozenset[str]


type TokenRules = SignedRules | UnsignedRules
