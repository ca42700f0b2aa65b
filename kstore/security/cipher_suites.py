"""Applies `ssl.enabled.protocols` and `ssl.cipher.suites`, which have Java's names, to an SSLContext.

A protocol or suite outside the lists is never used. As in Java, a protocol without a listed suite is off.
"""

import re
import ssl
from collections.abc import Callable, Mapping

from kstore.errors import ConfigError
from kstore.security.libssl import enable_dhe, set_tls13_suites

PROTOCOLS, SUITES = "ssl.enabled.protocols", "ssl.cipher.suites"
VERSIONS = {"TLSv1.2": ssl.TLSVersion.TLSv1_2, "TLSv1.3": ssl.TLSVersion.TLSv1_3}
# Java accepts these names too, and its jdk.tls.disabledAlgorithms turns them off.
OLD_PROTOCOLS = ("SSLv2Hello", "SSLv3", "TLSv1", "TLSv1.1")

TLS13_SUITES = ("TLS_AES_256_GCM_SHA384", "TLS_AES_128_GCM_SHA256", "TLS_CHACHA20_POLY1305_SHA256")
TLS12_SUITE = re.compile(
    r"TLS_(?:RSA_|(?P<exchange>ECDHE_RSA_|ECDHE_ECDSA_|DHE_RSA_|DHE_DSS_))WITH_"
    r"(?:(?P<aes>AES_\d+_(?:GCM|CBC)_SHA\d*)|CHACHA20_POLY1305_SHA256)"
)

type Warn = Callable[[str], None]


def restrict(context: ssl.SSLContext, settings: Mapping[str, str], warn: Warn) -> None:
    """Limits `context` to the configured protocols and cipher suites. Raises ConfigError."""
    versions = _versions(_split(settings.get(PROTOCOLS, "")) or list(VERSIONS), warn)
    if names := _split(settings.get(SUITES, "")):
        tls12, tls13 = _set_tls12_suites(context, names), _set_tls13_suites(context, names)
        if missing := [name for name in names if name not in tls12 + tls13]:
            warn(f"{SUITES}: these are not available and are left out: {', '.join(missing)}")
        versions = [each for each in versions if (tls13 if each == ssl.TLSVersion.TLSv1_3 else tls12)]
        if not versions:
            raise ConfigError(f"{SUITES}: none of {', '.join(names)} is available for {PROTOCOLS}")
    context.minimum_version, context.maximum_version = min(versions), max(versions)


def _split(text: str) -> list[str]:
    return text.replace(",", " ").split()


def _versions(names: list[str], warn: Warn) -> list[ssl.TLSVersion]:
    versions = [VERSIONS[name] for name in names if name in VERSIONS]
    others = [name for name in names if name not in VERSIONS]
    if not versions or not set(others) <= set(OLD_PROTOCOLS):
        raise ConfigError(f"{PROTOCOLS}: kstore supports {' and '.join(VERSIONS)}, not {', '.join(others)}")
    if others:
        warn(f"{PROTOCOLS}: these are insecure and are left out: {', '.join(others)}")
    return versions


def _openssl_name(suite: re.Match[str]) -> str:
    """OpenSSL's name of a suite: TLS_ECDHE_RSA_WITH_AES_128_CBC_SHA256 is ECDHE-RSA-AES128-SHA256."""
    cipher = (suite["aes"] or "CHACHA20_POLY1305").replace("AES_", "AES").replace("_CBC", "")
    return f"{suite['exchange'] or ''}{cipher}".replace("_", "-")


def _set_tls12_suites(context: ssl.SSLContext, names: list[str]) -> list[str]:
    """Enables the TLS 1.2 suites among `names`, and returns the names that are in use."""
    wanted = {name: _openssl_name(suite) for name in names if (suite := TLS12_SUITE.fullmatch(name))}
    if any("_DHE_" in name for name in wanted) and not enable_dhe(context):
        wanted = {name: cipher for name, cipher in wanted.items() if "_DHE_" not in name}
    try:
        context.set_ciphers(":".join(wanted.values()))
    except ssl.SSLError:
        return []
    available = {cipher["name"] for cipher in context.get_ciphers()}
    return [name for name, cipher in wanted.items() if cipher in available]


def _set_tls13_suites(context: ssl.SSLContext, names: list[str]) -> list[str]:
    """Enables the TLS 1.3 suites among `names`, and returns the names that are in use."""
    wanted = [name for name in names if name in TLS13_SUITES]
    if wanted and not set_tls13_suites(context, wanted) and set(wanted) != set(TLS13_SUITES):
        raise ConfigError(f"{SUITES}: this Python cannot choose among {', '.join(TLS13_SUITES)}; list all or none")
    return wanted
