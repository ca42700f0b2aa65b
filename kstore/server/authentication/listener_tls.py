"""The certificates of one listener, and the rules for replacing them at run time (KIP-226; SslFactory.java)."""

import ssl
from collections.abc import Mapping

from kstore.errors import ConfigError
from kstore.security.certificate import Certificate, parse_certificate
from kstore.security.cipher_suites import Warn
from kstore.security.expiry import find_expiring
from kstore.security.principal_mapping import RULES, PrincipalMapping
from kstore.security.tls import TlsConfig, check_handshake, describe_error

ANONYMOUS = "User:ANONYMOUS"


class ListenerTls:
    def __init__(self, settings: Mapping[str, str], warn: Warn) -> None:
        """Loads the stores and the principal mapping rules. Raises ConfigError."""
        self.config = TlsConfig(settings, warn)
        self.context = self.config.server_context()
        assert self.config.key_store is not None
        self.key_store = self.config.key_store
        self.verifies_clients = self.context.verify_mode != ssl.CERT_NONE
        self._settings = settings
        self._mapping = PrincipalMapping(settings.get(RULES, "DEFAULT"))

    def principal(self, der: bytes | None) -> str:
        """The principal for a client's verified certificate. Raises ValueError if there is none."""
        if der is None:
            return ANONYMOUS
        subject = parse_certificate(der).subject
        name = self._mapping.user_name(subject)
        if name is None:
            raise ValueError(f"no rule of {RULES} matches {subject!r}")
        return f"User:{name}"

    def certificates(self) -> dict[str, list[Certificate]]:
        trust_store = self.config.trust_store
        return {"keystore": self.key_store.chain, "truststore": trust_store.certificates if trust_store else []}

    def expiry_hint(self, now_ms: int) -> str:
        """The end of a message about a failed handshake. Empty unless this listener's certificate has expired."""
        found = find_expiring(self.key_store, self.config.trust_store, now_ms, verifies_peers=False)
        return "".join(
            f"; this listener's certificate {each.subject!r} has expired" for each in found if each.expiry_ms <= now_ms
        )

    def check_accepts(self, client: ListenerTls, description: str) -> None:
        """Raises ConfigError if a broker with the stores of `client` cannot connect to this listener."""
        try:
            check_handshake(client.config, self.context)
        except ssl.SSLError as error:
            raise ConfigError(f"{self.key_store.source}: {description}: {describe_error(error)}") from None

    def accepts_itself(self) -> bool:
        """True if a broker with the same stores can connect to this listener now."""
        try:
            check_handshake(self.config, self.context)
        except ssl.SSLError:
            return False
        return True

    def check_replaces(self, earlier: ListenerTls) -> None:
        """Raises ConfigError if clients or ACLs may depend on a name that the new certificate lacks."""
        old, new = earlier.key_store.chain[0], self.key_store.chain[0]
        if new.subject.lower() != old.subject.lower():
            self._require("ssl.allow.dn.changes", f"the subject changes from {old.subject} to {new.subject}")
        if not new.alternative_names >= old.alternative_names:
            self._require("ssl.allow.san.changes", "a subject alternative name of the old certificate is missing")

    def _require(self, key: str, change: str) -> None:
        if self._settings.get(key, "").lower() != "true":
            raise ConfigError(f"{self.key_store.source}: {change}, which needs a restart or {key}=true")
