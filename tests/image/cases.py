"""The cases of compose_cases.toml, and the secrets that they mount."""

import tomllib
from datetime import UTC, datetime
from pathlib import Path
from typing import NamedTuple

from cryptography.hazmat.primitives.serialization import BestAvailableEncryption, pkcs12

from kstore.security.authority import issue
from tests.judge.secured_listeners import PASSWORD, Pki


class Case(NamedTuple):
    name: str
    source: str
    host: str
    variables: str
    check: str = ""
    refused: str = ""

    @property
    def environment(self) -> dict[str, str]:
        return dict(line.split("=", 1) for line in self.variables.splitlines())

    def setting(self, name: str) -> str:
        return self.environment.get(f"KAFKA_{name}") or self.environment.get(f"KAFKA_CFG_{name}", "")

    def write_secrets(self, directory: Path, pki: Pki) -> None:
        """The stores are PKCS12, as are the files *.jks of Kafka's example."""
        directory.mkdir(parents=True, exist_ok=True)
        if not self.setting("SSL_KEYSTORE_FILENAME"):
            return
        own = issue(pki.authority, "broker", ["localhost", self.host], now=datetime.now(UTC), days=30)
        encryption, authorities = BestAvailableEncryption(PASSWORD.encode()), [pki.authority.certificate]
        keys = pkcs12.serialize_key_and_certificates(b"broker", own.key, own.certificate, None, encryption)
        trusted = pkcs12.serialize_key_and_certificates(None, None, None, authorities, encryption)
        (directory / self.setting("SSL_KEYSTORE_FILENAME")).write_bytes(keys)
        (directory / self.setting("SSL_TRUSTSTORE_FILENAME")).write_bytes(trusted)
        for name in ("KEY", "KEYSTORE", "TRUSTSTORE"):
            (directory / self.setting(f"SSL_{name}_CREDENTIALS")).write_text(f"{PASSWORD}\n")


TABLES = tomllib.loads(Path(__file__).with_name("compose_cases.toml").read_text())
CASES = [Case(name, **table) for name, table in TABLES.items()]
ACCEPTED = [case for case in CASES if not case.refused]
REFUSED = [case for case in CASES if case.refused]
