"""`secure=True`: TLS with a new certificate authority, and one user with a SCRAM password."""

import datetime
from collections.abc import Mapping
from pathlib import Path

from kstore._native.system_clock import SystemClock
from kstore.embedded.paths.memory_directory import memory_directory, remove_with
from kstore.errors import ConfigError
from kstore.log.dirs.dir_lock import DirLock
from kstore.security.authority import create_authority, issue
from kstore.security.jaas import SCRAM_MODULE
from kstore.security.scram_credential import ScramCredential
from kstore.server.config.endpoints import parse_endpoints
from kstore.testing.nodes import Nodes
from kstore.testing.settings import LOOPBACK, WILDCARDS
from kstore.testing.waiting import wait_for

PROTOCOL, MECHANISM = "SASL_SSL", "SCRAM-SHA-512"
USER, PASSWORD = "test", "test-secret"
# Long enough for a client whose clock a test has moved.
VALID_DAYS = 3650


class Secured:
    def __init__(self, given: Mapping[str, str]) -> None:
        """Creates the certificates. `config` is then the `given` one with the keys for them. Raises ConfigError."""
        listeners = given.get("listeners", f"{PROTOCOL}://{LOOPBACK}:0")
        if [each.listener for each in parse_endpoints(listeners)][:1] != [PROTOCOL]:
            raise ConfigError(f"listeners={listeners}: with secure=True, the first listener must be {PROTOCOL}")
        endpoints = [*parse_endpoints(listeners), *parse_endpoints(given.get("advertised.listeners", ""))]
        hosts = {"localhost", LOOPBACK, *(each.host for each in endpoints)} - set(WILDCARDS)
        now = datetime.datetime.fromtimestamp(SystemClock().now_ms() / 1000, datetime.UTC)  # a test may freeze others
        authority = create_authority("kstore test authority", now=now, days=VALID_DAYS)
        identity = issue(authority, "localhost", sorted(hosts), now=now, days=VALID_DAYS)
        own = {
            "ssl.keystore.type": "PEM",
            "ssl.keystore.key": identity.key_pem.decode(),
            "ssl.keystore.certificate.chain": identity.certificate_pem.decode(),
            "sasl.enabled.mechanisms": MECHANISM,
            f"listener.name.{PROTOCOL}.{MECHANISM}.sasl.jaas.config".lower(): f"{SCRAM_MODULE} required;",
        }
        for key in given.keys() & {*own, "ssl.keystore.location"}:
            raise ConfigError(f"{key}: with secure=True, an ephemeral broker sets up TLS and SCRAM itself")
        self.config = {**given, **own, "listeners": listeners}
        self._credential = ScramCredential.from_password(MECHANISM, PASSWORD)
        directory = memory_directory()
        self._remove = remove_with(self, directory)
        self._lock = DirLock(directory)  # Other processes would take the directory for an abandoned one.
        trust_store = Path(directory, "ca.pem")
        trust_store.write_bytes(authority.certificate_pem)
        self.client_config = {
            "security.protocol": PROTOCOL,
            "ssl.ca.location": str(trust_store),
            "sasl.mechanism": MECHANISM,
            "sasl.username": USER,
            "sasl.password": PASSWORD,
        }

    def add_user(self, nodes: Nodes) -> None:
        """Returns when all brokers accept the password."""
        controller = nodes.controller
        errors = controller.host.run(controller.context.users.change({USER: {MECHANISM: self._credential}}))
        if errors:
            raise errors[USER]
        wait_for(
            f"the password of user {USER!r}",
            lambda: all(each.context.users.credential(USER, MECHANISM) == self._credential for each in nodes.running),
        )

    def close(self) -> None:
        self._lock.release()
        self._remove()
