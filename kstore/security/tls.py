"""SSLContexts for servers and clients from Kafka's `ssl.*` keys (DefaultSslEngineFactory.java).

A private key reaches OpenSSL through a file in memory, never through the disk. Without a trust store a client
trusts the system's authorities.
"""

import logging
import ssl
from collections.abc import Mapping
from contextlib import suppress

from kstore._native.system import calls
from kstore.errors import ConfigError
from kstore.security.cipher_suites import Warn, restrict
from kstore.security.key_stores import KEY, KEYSTORE, TRUSTSTORE, read_key_store, read_trust_store
from kstore.security.libssl import announce_authorities, disable_session_cache, warn_if_unreachable

log = logging.getLogger(__name__)

CLIENT_AUTH = {"none": ssl.CERT_NONE, "requested": ssl.CERT_OPTIONAL, "required": ssl.CERT_REQUIRED}
IDENTIFICATION = "ssl.endpoint.identification.algorithm"
# A server that trusts more authorities announces none, because Java refuses a handshake message above 32 KB
# (jdk.tls.maxHandshakeMessageSize).
MAX_ANNOUNCED_AUTHORITIES = 100
HANDSHAKE_ROUNDS = 4


class TlsConfig:
    """The stores that `settings` name. The constructor and all methods raise ConfigError."""

    def __init__(self, settings: Mapping[str, str], warn: Warn = log.warning) -> None:
        self.key_store = read_key_store(settings)
        self.trust_store = read_trust_store(settings)
        self._settings = settings
        self._warn = warn

    def client_context(self) -> ssl.SSLContext:
        algorithm = self._settings.get(IDENTIFICATION, "https").strip()
        if algorithm.lower() not in ("", "https"):
            raise ConfigError(f"{IDENTIFICATION}: {algorithm!r} is neither https nor empty")
        context = self._context(ssl.PROTOCOL_TLS_CLIENT)
        context.check_hostname = bool(algorithm)
        self._load_trust(context)
        return context

    def server_context(self) -> ssl.SSLContext:
        if self.key_store is None:
            raise ConfigError(f"TLS needs a key and a certificate: set {KEYSTORE} or {KEY}")
        context = self._context(ssl.PROTOCOL_TLS_SERVER)
        warn_if_unreachable()
        context.num_tickets = 0
        disable_session_cache(context)
        context.verify_mode = CLIENT_AUTH[self._settings.get("ssl.client.auth", "none")]
        if context.verify_mode != ssl.CERT_NONE:
            self._load_trust(context)
            self._announce_authorities(context)
        return context

    def _context(self, side: ssl._SSLMethod) -> ssl.SSLContext:
        context = ssl.SSLContext(side)
        context.options |= ssl.OP_NO_RENEGOTIATION
        restrict(context, self._settings, self._warn)
        if store := self.key_store:
            try:
                with calls.secret_file((store.key_pem + store.chain_pem).encode()) as path:
                    context.load_cert_chain(path, password="")
            except OSError as error:
                raise ConfigError(f"{store.source}: {_describe_key_error(error)}") from None
        return context

    def _load_trust(self, context: ssl.SSLContext) -> None:
        if self.trust_store is None:
            context.set_default_verify_paths()
            return
        for warning in self.trust_store.warnings:
            self._warn(warning)
        # Trust every certificate in the store, also one that is not a root, as Java does.
        context.verify_flags |= ssl.VERIFY_X509_PARTIAL_CHAIN
        try:
            context.load_verify_locations(cadata=self.trust_store.pem)
        except ssl.SSLError:
            raise ConfigError(f"{self.trust_store.source}: a certificate is damaged") from None

    def _announce_authorities(self, context: ssl.SSLContext) -> None:
        if self.trust_store is None:
            raise ConfigError(
                f"ssl.client.auth={self._settings['ssl.client.auth']} needs {TRUSTSTORE}, because the broker would"
                " otherwise accept the certificates of all public authorities"
            )
        is_small = len(self.trust_store.certificates) <= MAX_ANNOUNCED_AUTHORITIES
        with calls.secret_file(self.trust_store.pem.encode()) as path:
            if not (is_small and announce_authorities(context, path)):
                self._warn(
                    "clients are not told the trusted authorities: a client with several keys may use the wrong one"
                )


def check_handshake(client: TlsConfig, server: ssl.SSLContext) -> None:
    """Makes a handshake in memory, without a host name. Raises ssl.SSLError."""
    context = client.client_context()
    context.check_hostname = False
    to_client, to_server = ssl.MemoryBIO(), ssl.MemoryBIO()
    sides = [context.wrap_bio(to_client, to_server), server.wrap_bio(to_server, to_client, server_side=True)]
    for side in sides * HANDSHAKE_ROUNDS:
        with suppress(ssl.SSLWantReadError):
            side.do_handshake()


def describe_error(error: OSError) -> str:
    """OpenSSL's reason, without the place in Python's source."""
    if isinstance(error, ssl.SSLCertVerificationError):
        return f"certificate not accepted: {error.verify_message}"
    reason: str | None = getattr(error, "reason", None)
    return reason.lower().replace("_", " ") if reason else str(error)


def _describe_key_error(error: OSError) -> str:
    if not isinstance(error, ssl.SSLError):
        return f"cannot be passed to OpenSSL as a file: {error.strerror}"
    if error.reason in ("KEY_VALUES_MISMATCH", "KEY_TYPE_MISMATCH", "NO_CERTIFICATE_ASSIGNED"):
        return "the private key does not belong to the first certificate"
    if error.reason in ("EE_KEY_TOO_SMALL", "CA_KEY_TOO_SMALL", "CA_MD_TOO_WEAK"):
        return f"a certificate is too weak: {describe_error(error)}"
    return "the private key or a certificate is damaged"
