"""A second listener with SASL_SSL on each broker, for the clients and for replication. Set-up uses the first one."""

from collections.abc import Sequence
from pathlib import Path

from benchmarks.side_by_side.brokers import Broker
from benchmarks.side_by_side.tls_cells import SUITE
from tests.judge.java import free_port
from tests.judge.secured_listeners import Pki, jaas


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
            "listener.name.sasl_ssl.plain.sasl.jaas.config": jaas("PLAIN"),
            "ssl.cipher.suites": SUITE,
            **pki.stores(pki.broker),
        }
    return {
        "bootstrap.servers": ",".join(addresses),
        "security.protocol": "SASL_SSL",
        "sasl.mechanism": "PLAIN",
        "sasl.jaas.config": jaas("PLAIN"),
        **pki.stores(None),
    }
