"""The settings and listeners with which the brokers of both sides start. kstore always has its metrics on.

Both log to a file at INFO, which is the default level of each.
"""

import ssl
import subprocess
import tempfile
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from pathlib import Path
from typing import NamedTuple

from benchmarks.apis.login import PLAIN, SCRAM
from benchmarks.apis.scene import Doors, Scene
from benchmarks.growth.meter import FIXED_COMPILER_THREADS
from benchmarks.growth.site import started
from benchmarks.side_by_side.brokers import KAFKA, KAFKA_WITH_ZOOKEEPER, Broker
from benchmarks.side_by_side.partitions.scrape import add_jmx_exporter
from tests.judge.java import free_port
from tests.judge.kafka import KafkaBroker
from tests.judge.secured_listeners import jaas

HOST = "127.0.0.1"
HOUR_MS = 3_600_000
SETTINGS = {
    # Kafka's defaults, because the growth check has one partition.
    "offsets.topic.num.partitions": "50",
    "transaction.state.log.num.partitions": "50",
    "group.initial.rebalance.delay.ms": "0",
    # The cleaner would compact the commits of one row during another.
    "log.cleaner.backoff.ms": str(HOUR_MS),
}


class Stage(NamedTuple):
    """A cluster has three brokers under ZooKeeper. `login_protocol` adds a second listener."""

    settings: Mapping[str, str] = {}
    login_protocol: str | None = None
    is_scraped: bool = False
    is_cluster: bool = False

    @property
    def kafka(self) -> str:
        return KAFKA_WITH_ZOOKEEPER if self.is_cluster else KAFKA


@contextmanager
def staged(stage: Stage, version: str, scale: float, parent: str | Path | None) -> Iterator[Scene]:
    """Runs the brokers of one side in a new directory. `version` is a name for `make_broker`."""
    doors: list[Doors] = []

    def configure(broker: Broker) -> None:
        doors.append(open_doors(stage, broker, directory))

    with tempfile.TemporaryDirectory(prefix="kstore-apis-", dir=parent) as name:
        directory, back_end = Path(name), "zookeeper" if stage.is_cluster else "standalone"
        settings = SETTINGS | dict(stage.settings)
        with started(back_end, version, settings, directory / "site", configure=configure, is_pinged=False) as site:
            yield Scene(site, doors[0], scale)


def open_doors(stage: Stage, broker: Broker, directory: Path) -> Doors:
    if isinstance(broker, KafkaBroker):
        broker.log_level = "INFO"
        broker.jvm_flags = (*broker.jvm_flags, FIXED_COMPILER_THREADS)
        metrics_port = add_jmx_exporter(broker) if stage.is_scraped else 0
    else:
        metrics_port = free_port()
        broker.options = ["--metrics-port", f"{HOST}:{metrics_port}"]
    if stage.login_protocol is None:
        return Doors(metrics_port)
    tls = add_certificate(broker, directory) if stage.login_protocol == "SASL_SSL" else None
    return Doors(metrics_port, add_login_listener(broker, stage.login_protocol), tls)


def add_login_listener(broker: Broker, protocol: str) -> int:
    port = free_port()
    listeners = f"PLAINTEXT://{broker.bootstrap},{protocol}://{HOST}:{port}"
    controller = f",CONTROLLER://{HOST}:{broker.controller_port}" if isinstance(broker, KafkaBroker) else ""
    broker.overrides |= {
        "listeners": listeners + controller,
        "advertised.listeners": listeners,
        "listener.security.protocol.map": f"PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,{protocol}:{protocol}",
        "sasl.enabled.mechanisms": f"{PLAIN},{SCRAM}",
        **{f"listener.name.{protocol}.{each}.sasl.jaas.config".lower(): jaas(each) for each in (PLAIN, SCRAM)},
    }
    return port


def add_certificate(broker: Broker, directory: Path) -> ssl.SSLContext:
    """Gives the broker an RSA key of 2,048 bits, the most common kind. Returns the context of a client."""
    key, certificate, store = (directory / f"{name}.pem" for name in ("key", "certificate", "broker"))
    command = f"openssl req -x509 -newkey rsa:2048 -nodes -subj /CN=broker -addext subjectAltName=IP:{HOST}".split()
    subprocess.run([*command, "-keyout", key, "-out", certificate], check=True, capture_output=True)
    store.write_text(key.read_text() + certificate.read_text())
    broker.overrides |= {"ssl.keystore.type": "PEM", "ssl.keystore.location": str(store)}
    return ssl.create_default_context(cafile=certificate)
