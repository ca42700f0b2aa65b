"""Validates the tokens of one listener. Only a broker with OAUTHBEARER imports this module, and so PyJWT."""

from collections.abc import Mapping

from kstore.clock import Clock
from kstore.security.oauth.mechanism import Identity
from kstore.security.oauth.settings import SignedRules, TokenRules, UnsignedRules
from kstore.security.oauth.tokens import validate_signed, validate_unsigned
from kstore.server.authentication.provider_keys import ProviderKeys


class ListenerTokens:
    def __init__(self, listener: str, rules: TokenRules, clock: Clock, system_properties: Mapping[str, str]) -> None:
        """Raises ConfigError."""
        self.keys: ProviderKeys | None = None
        if isinstance(rules, SignedRules):
            self.keys = ProviderKeys(listener, rules.keys, clock, system_properties)
        self._rules = rules
        self._clock = clock

    def validate(self, token: bytes) -> Identity:
        """Raises TokenError."""
        if isinstance(self._rules, UnsignedRules):
            return validate_unsigned(token, self._rules, self._clock.now_ms())
        assert self.keys is not None
        return validate_signed(token, self._rules, self.keys.current, self._clock.now_ms())
