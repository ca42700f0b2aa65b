"""Produce and fetch over TLS. Each broker also has a PLAINTEXT listener, for preparing and checking a run."""

from collections.abc import Callable, Iterator, Mapping
from contextlib import ExitStack, contextmanager
from pathlib import Path
from statistics import median

from benchmarks.side_by_side.bare import TOPIC, TlsListener, tls_broker
from benchmarks.side_by_side.brokers import Broker, make_broker, remove
from benchmarks.side_by_side.cells import CELLS as PLAIN_CELLS
from benchmarks.side_by_side.cells import Contest, Figure, LoadCell, Scale
from benchmarks.side_by_side.load import BROKER_CPU, Placement, Run, load, settle_disk
from benchmarks.side_by_side.machine import pin
from tests.judge.java import free_port
from tests.judge.kafka import KafkaBroker
from tests.judge.secured_listeners import Pki

CELLS = [
    cell._replace(name=f"tls-{cell.name}", title=f"TLS: {cell.title}", reach=0.6, aim=0.4)
    for cell in PLAIN_CELLS
    if cell.name in ("produce-16k", "produce-1m", "fetch")
]
# The same brokers without TLS, so that the page shows what TLS adds.
WITHOUT_TLS = next(cell for cell in PLAIN_CELLS if cell.name == "produce-16k")
WITHOUT_TLS = WITHOUT_TLS._replace(name="tls-none", title=f"without TLS: {WITHOUT_TLS.title}", reach=None, aim=None)
CELLS.insert(0, WITHOUT_TLS)
SUITE = "TLS_AES_256_GCM_SHA384"
# Kafka is warm when the median of its last runs is within TOLERANCE of the median of the runs before them.
WINDOW, TOLERANCE, MAX_WARM_UP_RUNS = 3, 0.05, 20


class TlsContest(Contest):
    def __init__(
        self,
        brokers: Mapping[str, Broker],
        ports: Mapping[str, int],
        pki: Pki,
        scale: Scale,
        say: Callable[[str], None],
    ) -> None:
        super().__init__(brokers, scale, say)
        self._listeners = {name: TlsListener(f"127.0.0.1:{ports[name]}", each.pid) for name, each in brokers.items()}
        self._pki = pki
        self._is_steady = False
        self._is_encrypted = True
        self._limits: list[float] = []

    def measure(self, cell: LoadCell) -> Figure:
        self._limits = []
        figure = super().measure(cell)._replace(is_kafka_cold=not self._is_steady)
        if not self._limits:
            return figure
        limit = f"{median(self._limits):.2f} s: a bare C program"
        return figure._replace(limit=limit, notes=f"{figure.notes}; the limit is {limit}")

    def quiet_run(self, cell: LoadCell, name: str, topics: dict[str, str]) -> Run:
        """Each pair also gets a run of bare.c."""
        if name == "kstore" and self._is_encrypted and cell.mode == "produce":
            settle_disk()
            with tls_broker(self._pki.broker, self._pki.directory) as self._listeners["bare"]:
                amount = {"records": cell.records(self.scale), "size": cell.size}
                run = self.measured_load("produce", "bare", topic=TOPIC, **amount, **cell.options)
            self._limits.append(cell.value(run))
        return super().quiet_run(cell, name, topics)

    def measured_load(self, mode: str, name: str, **options: object) -> Run:
        if not self._is_encrypted:
            return super().measured_load(mode, name, **options)
        return load(mode, self._listeners[name], security__protocol="SSL", ssl__ca__location=self._pki.trust, **options)

    def warm_up_cell(self, cell: LoadCell, topics: dict[str, str]) -> None:
        self._is_encrypted = cell is not WITHOUT_TLS
        values: list[float] = []
        while not is_steady(values) and len(values) < MAX_WARM_UP_RUNS:
            values.append(cell.value(self.once(cell, "kafka", topics)))
            self.say(f"{cell.name} warm-up: Kafka {values[-1]:.2f} {cell.unit}")
        self._is_steady = is_steady(values)
        self.once(cell, "kstore", topics)

    def rates(self, cell: LoadCell, found: dict[str, list[Run]]) -> str:
        others = median(run.other_cpus for runs in found.values() for run in runs)
        return f"other work used {others:.1f} CPUs"


def is_steady(values: list[float]) -> bool:
    if len(values) < 2 * WINDOW:
        return False
    return abs(median(values[-WINDOW:]) / median(values[-2 * WINDOW : -WINDOW]) - 1) <= TOLERANCE


@contextmanager
def tls_contest(kafka: str, workplace: Path, scale: Scale, say: Callable[[str], None]) -> Iterator[TlsContest]:
    pki = Pki(workplace / "certificates")
    brokers = {side: make_broker(name, workplace / side) for side, name in (("kafka", kafka), ("kstore", "kstore"))}
    ports = {side: free_port() for side in brokers}
    with ExitStack() as stack:
        for side, broker in brokers.items():
            broker.overrides |= tls_settings(broker, ports[side], pki)
            stack.callback(remove, broker)
            stack.enter_context(broker)
            if Placement.is_pinned:
                pin(broker.pid, BROKER_CPU)
        yield TlsContest(brokers, ports, pki, scale, say)


def tls_settings(broker: Broker, port: int, pki: Pki) -> dict[str, str]:
    listeners = f"PLAINTEXT://{broker.bootstrap},SSL://127.0.0.1:{port}"
    controller = f",CONTROLLER://127.0.0.1:{broker.controller_port}" if isinstance(broker, KafkaBroker) else ""
    return {
        "listeners": listeners + controller,
        "advertised.listeners": listeners,
        "listener.security.protocol.map": "PLAINTEXT:PLAINTEXT,SSL:SSL,CONTROLLER:PLAINTEXT",
        "ssl.cipher.suites": SUITE,
        **pki.stores(pki.broker),
    }
