"""Certificates, and a configuration with a listener for each security protocol that Kafka and kstore both accept."""

import ssl
from collections.abc import Mapping, Sequence
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Any

from kstore.protocol.messages.alter_user_scram_credentials import AlterUserScramCredentialsRequest
from kstore.protocol.messages.incremental_alter_configs import IncrementalAlterConfigsRequest
from kstore.security.authority import create_authority, issue
from kstore.security.jaas import PLAIN_MODULE, SCRAM_MODULE
from kstore.security.scram_credential import HASHES, salt_password
from tests.judge.java import free_port

USER, PASSWORD = "alice", "alice-secret"
MECHANISMS = ("PLAIN", "SCRAM-SHA-256", "SCRAM-SHA-512")
PROTOCOLS = {
    "PLAINTEXT": "PLAINTEXT",
    "SSL": "SSL",  # requires a certificate
    "OPTIONAL": "SSL",  # requests one
    "SASL_SSL": "SASL_SSL",
    "SASL_PLAINTEXT": "SASL_PLAINTEXT",  # has no SCRAM-SHA-256
    "EXPIRED": "SSL",
    "ELSEWHERE": "SSL",  # has the certificate of another host
}


class Pki:
    """An authority, and PEM files that each contain a key and its certificate."""

    def __init__(self, directory: Path, name: str = "authority", *, lifetime: timedelta = timedelta(days=100)) -> None:
        directory.mkdir(parents=True, exist_ok=True)
        self.directory = directory
        self.authority = create_authority(name, now=datetime.now(UTC) + lifetime - timedelta(days=100), days=100)
        self.trust = directory / "authority.pem"
        self.trust.write_bytes(self.authority.certificate_pem)
        self.broker, self.alice = self.issue("broker"), self.issue(USER)
        self.expired, self.elsewhere = self.issue("broker", days=-1), self.issue("broker", ["elsewhere.invalid"])

    def issue(self, name: str, hosts: Sequence[str] = ("127.0.0.1",), *, days: int = 30, seconds: float = 0) -> Path:
        began = datetime.now(UTC) - timedelta(days=2, seconds=-seconds)
        identity = issue(self.authority, name, hosts, now=began, days=days + 2)
        path = self.directory / f"{identity.certificate.serial_number:x}.pem"
        path.write_bytes(identity.key_pem + identity.certificate_pem)
        return path

    def stores(self, own: Path | None) -> dict[str, str]:
        trust = {"ssl.truststore.type": "PEM", "ssl.truststore.location": str(self.trust)}
        return trust | ({"ssl.keystore.type": "PEM", "ssl.keystore.location": str(own)} if own else {})

    def context(self, own: Path | None = None) -> ssl.SSLContext:
        context = ssl.create_default_context(cafile=self.trust)
        if own:
            context.load_cert_chain(own)
        return context


def jaas(mechanism: str, password: str = PASSWORD) -> str:
    module = PLAIN_MODULE if mechanism == "PLAIN" else SCRAM_MODULE
    return f'{module} required username="{USER}" password="{password}" user_{USER}="{password}";'


def free_ports() -> dict[str, int]:
    return {name: free_port() for name in PROTOCOLS}


def secured_config(pki: Pki, ports: Mapping[str, int]) -> dict[str, str]:
    return {
        "listeners": ",".join(f"{name}://127.0.0.1:{port}" for name, port in ports.items()),
        "listener.security.protocol.map": ",".join(f"{name}:{protocol}" for name, protocol in PROTOCOLS.items()),
        **pki.stores(pki.broker),
        "ssl.client.auth": "required",
        "listener.name.optional.ssl.client.auth": "requested",
        "listener.name.expired.ssl.keystore.location": str(pki.expired),
        "listener.name.elsewhere.ssl.keystore.location": str(pki.elsewhere),
        "sasl.enabled.mechanisms": ",".join(MECHANISMS),
        "listener.name.sasl_plaintext.sasl.enabled.mechanisms": "PLAIN,SCRAM-SHA-512",
        **{
            f"listener.name.{listener}.{mechanism.lower()}.sasl.jaas.config": jaas(mechanism)
            for listener in ("sasl_ssl", "sasl_plaintext")
            for mechanism in MECHANISMS
        },
    }


def add_scram_user(client: Any) -> None:
    for number, mechanism in enumerate(HASHES, 1):
        salted = salt_password(mechanism, PASSWORD, b"salt", 4096)
        user = AlterUserScramCredentialsRequest.ScramCredentialUpsertion(
            name=USER, mechanism=number, iterations=4096, salt=b"salt", salted_password=salted
        )
        assert client.ask(AlterUserScramCredentialsRequest(upsertions=[user]), 0).results[0].error_code == 0


def alter_broker(client: Any, name: object, configs: Mapping[str, object], *, validate_only: bool = False) -> str:
    """The message of the refusal, or an empty one."""
    kind = IncrementalAlterConfigsRequest
    changes = [kind.AlterableConfig(name=key, value=str(value)) for key, value in configs.items()]
    resource = kind.AlterConfigsResource(resource_type=4, resource_name=str(name), configs=changes)
    (response,) = client.ask(kind(resources=[resource], validate_only=validate_only), 1).responses
    return f"{response.error_code}: {response.error_message}" if response.error_code else ""
