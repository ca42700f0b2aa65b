"""Reads a listener's rules for tokens from Kafka's keys (KIP-768), without I/O.

Two configurations are refused because Kafka accepts forged tokens with them: without a handler class it takes unsigned
tokens, and without the address of the keys it takes any signature (DefaultJwtValidator.java). Keys over http: are
refused too, and so is a missing issuer, because a provider may sign the tokens of many issuers with the same keys.
"""

import re
from collections.abc import Callable, Mapping
from importlib.util import find_spec
from typing import Any
from urllib.parse import urlsplit

from kstore.common.extras import how_to_install
from kstore.errors import ConfigError
from kstore.security.oauth.settings import KeySource, SignedRules, TokenRules, UnsignedRules
from kstore.server.config.config_keys import OAUTH_PREFIX, broker_key
from kstore.server.config.oauth.classes import SERVER_HANDLERS, SIGNED_HANDLER, UNSIGNED_HANDLER, VALIDATORS

HANDLER = "oauthbearer.sasl.server.callback.handler.class"
JWKS_URL = f"{OAUTH_PREFIX}jwks.endpoint.url"
UNSIGNED_OPTION = "unsecuredValidator"

type Settings = Mapping[str, str]
type Warn = Callable[[str], None]


def read_token_rules(listener: str, settings: Settings, jaas_options: Settings, warn: Warn) -> TokenRules:
    """`settings` are those of `listener_settings`. Raises ConfigError."""
    if settings.get(HANDLER) not in SERVER_HANDLERS:
        raise ConfigError(
            f"OAUTHBEARER needs listener.name.{listener.lower()}.{HANDLER}={SIGNED_HANDLER}. Without it Kafka accepts"
            f" unsigned tokens, which every client can forge; to allow that in a test, name {UNSIGNED_HANDLER}"
        )
    if find_spec("jwt") is None:
        cure = how_to_install("oauth", "PyJWT")
        raise ConfigError(f"OAUTHBEARER needs PyJWT, which is in kstore's extra `oauth`: {cure}")
    if settings[HANDLER] == UNSIGNED_HANDLER:
        warn(f"tokens are unsigned, so every client can log in as any user; {OAUTH_PREFIX}* has no effect")
        return _unsigned_rules(jaas_options)
    if (validator := _value(settings, "jwt.validator.class")) not in VALIDATORS:
        raise ConfigError(f"{OAUTH_PREFIX}jwt.validator.class: kstore cannot load the Java class {validator}")
    if jaas_options.get(scope := f"{UNSIGNED_OPTION}RequiredScope"):
        raise ConfigError(f"the JAAS option {scope} has no effect on signed tokens; leave it out, and use ACLs")
    return SignedRules(
        keys=_key_source(settings, jaas_options),
        subject_claim=_claim_name(settings, "sub.claim.name"),
        scope_claim=_claim_name(settings, "scope.claim.name"),
        skew_ms=1000 * _duration(settings, "clock.skew.seconds"),
        issuer=_issuer(settings),
        audiences=_audiences(settings, warn),
    )


def _unsigned_rules(jaas_options: Settings) -> UnsignedRules:
    def option(name: str, default: str) -> str:
        return jaas_options.get(UNSIGNED_OPTION + name, "").strip() or default

    skew_ms = option("AllowableClockSkewMs", "0")
    if not skew_ms.isdecimal():
        raise ConfigError(f"{UNSIGNED_OPTION}AllowableClockSkewMs is not a number of 0 or more")
    return UnsignedRules(
        subject_claim=option("PrincipalClaimName", "sub"),
        scope_claim=option("ScopeClaimName", "scope"),
        skew_ms=int(skew_ms),
        required_scopes=frozenset(option("RequiredScope", "").split()),
    )


def _key_source(settings: Settings, jaas_options: Settings) -> KeySource:
    url = settings.get(JWKS_URL)
    if not url:
        raise ConfigError(f"OAUTHBEARER needs {JWKS_URL}. Without it Kafka accepts tokens with any signature")
    try:
        _check_url(url)
    except ValueError as error:
        raise ConfigError(f"{JWKS_URL}: {error}") from None
    return KeySource(
        url=url,
        refresh_ms=_duration(settings, "jwks.endpoint.refresh.ms"),
        backoff_ms=_duration(settings, "jwks.endpoint.retry.backoff.ms"),
        max_backoff_ms=_duration(settings, "jwks.endpoint.retry.backoff.max.ms"),
        tls_settings={name: value for name, value in jaas_options.items() if name.startswith("ssl.")},
    )


def without_query(text: str) -> str:
    """Cuts an address, or a message that has one, at the query, because that may hold a secret."""
    return re.sub(r"(?s)\?.+", "?...", text)


def _check_url(url: str) -> None:
    parts = urlsplit(url)
    if parts.username is not None:
        raise ValueError("the address must not have a user or a password")
    is_file = parts.scheme == "file" and parts.netloc in ("", "localhost") and parts.path
    if not (is_file or (parts.scheme in ("http", "https") and parts.hostname and parts.port != 0)):
        raise ValueError(f"{without_query(url)!r} is not one of https://HOST/PATH, http://HOST/PATH and file:/PATH")
    if parts.scheme == "http" and parts.hostname not in ("localhost", "127.0.0.1", "::1"):
        raise ValueError(
            f"{without_query(url)!r} has no TLS, so the keys could be replaced in transit; use https:, or a copy of the"
            " keys with file:"
        )


def _issuer(settings: Settings) -> str | None:
    issuer: str | None = _value(settings, "expected.issuer")
    if issuer == "" or (issuer is None and not _value(settings, "allow.unverified.issuer")):
        raise ConfigError(
            f"{OAUTH_PREFIX}expected.issuer is {'not set' if issuer is None else 'empty'}; set it to the `iss` of your"
            " tokens. To accept all issuers that share the keys, leave it out, and set"
            f" {OAUTH_PREFIX}allow.unverified.issuer=true"
        )
    return issuer


def _audiences(settings: Settings, warn: Warn) -> frozenset[str] | None:
    audiences = frozenset(_value(settings, "expected.audience") or ()) - {""}
    if not audiences:
        if _may_have_any_audience(settings):
            return None
        warn(f"{OAUTH_PREFIX}expected.audience is not set, so tokens with an audience are refused")
    return audiences


def _may_have_any_audience(settings: Settings) -> bool:
    """Kafka 4.4 does not start if this is false. kstore does unless the key is set, because older files lack it."""
    name = "allow.unverified.audience"
    is_allowed: bool = _value(settings, name)
    if not is_allowed and OAUTH_PREFIX + name in settings:
        raise ConfigError(f"{OAUTH_PREFIX}{name}=false needs {OAUTH_PREFIX}expected.audience")
    return is_allowed


def _claim_name(settings: Settings, name: str) -> str:
    claim: str = _value(settings, name)
    if not claim:
        raise ConfigError(f"{OAUTH_PREFIX}{name} is empty")
    return claim


def _duration(settings: Settings, name: str) -> int:
    duration: int = _value(settings, name)
    if duration < 0:
        raise ConfigError(f"{OAUTH_PREFIX}{name}: {duration} is negative")
    return duration


def _value(settings: Settings, name: str) -> Any:
    key = broker_key(OAUTH_PREFIX + name)
    assert key is not None
    text = settings.get(key.name, key.default)
    return None if text is None else key.parse(text)
