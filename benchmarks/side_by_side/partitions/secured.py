"""A second listener with SASL_SSL on each broker, for the clients and for replication. Set-up uses the first one."""

from collections.abc import Sequence
from pathlib import Path

from benchmarks.side_by_side.brokers import Broker
from benchmarks.side_by_side.tls_cells import SUITE
from kstore.server.config.authorizer_config import ZOOKEEPER_AUTHORIZER
from tests.fix_broker import Client
from tests.judge.java import free_port
from tests.judge.secured_listeners import PASSWORD, PLAIN_MODULE, USER, Pki, jaas
from tests.server.access.scene import acl, create_acls

# The brokers log in as USER, and set-up is anonymous. The clients are no super user.
CLIENT_USER = "application"
AUTHORIZER = {"authorizer.class.name": ZOOKEEPER_AUTHORIZER, "super.users": f"User:{USER};User:ANONYMOUS"}


def secure(brokers: Sequence[Broker], directory: Path) -> dict[str, str]:
    """Changes the settings of brokers that have not started yet. Returns those of a Java client."""
    pki = Pki(directory)
    addresses = [f"127.0.0.1:{free_port()}" for _ in brokers]
    for broker, address in zip(brokers, addresses, strict=True):
        listeners = f"PLAINTEXT://{broker.bootstrap},SASL_SSL://{address}"
        broker.overrides |= {
            "listeners": listeners,
            "advertised.listeners": listeners,
            "inter.broker.listener.name": "SASL_SSL",
            "sasl.enabled.mechanisms": "PLAIN",
            "sasl.mechanism.inter.broker.protocol": "PLAIN",
            "listener.name.sasl_ssl.plain.sasl.jaas.config": f'{jaas("PLAIN")[:-1]} user_{CLIENT_USER}="{PASSWORD}";',
            "ssl.cipher.suites": SUITE,
            **pki.stores(pki.broker),
        }
    return {
        "bootstrap.servers": ",".join(addresses),
        "security.protocol": "SASL_SSL",
        "sasl.mechanism": "PLAIN",
        "sasl.jaas.config": f'{PLAIN_MODULE} required username="{CLIENT_USER}" password="{PASSWORD}";',
        **pki.stores(None),
    }


def allow_clients(broker: Broker, topic_prefix: str) -> None:
    acls = [acl(CLIENT_USER, f"{operation} Topic {topic_prefix}...") for operation in ("Write", "Read")]
    with Client(broker.port) as client:
        assert not any(create_acls(client, acls))
