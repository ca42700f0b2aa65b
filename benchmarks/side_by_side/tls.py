"""librdkafka produces records of 1,000 bytes with acks=1, over TLS and without it, to the same two brokers.

Each broker also has a PLAINTEXT listener, for preparing and checking a run.
"""

from collections.abc import Iterator, Mapping, Sequence
from contextlib import ExitStack, contextmanager
from statistics import median
from typing import NamedTuple

from benchmarks.report import Figure, figure_of
from benchmarks.runner import KSTORE, PEER, run_pairs, say, warm_up_until_steady
from benchmarks.side_by_side.bare import TOPIC, TlsListener, tls_broker
from benchmarks.side_by_side.brokers import Broker, make_broker, remove, topic
from benchmarks.side_by_side.load import (
    BATCH_1M,
    BATCH_16K,
    COMMON,
    Run,
    latency_figures,
    load,
    settle_disk,
    undisturbed,
)
from benchmarks.side_by_side.setup import Setup
from tests.judge.java import free_port
from tests.judge.kafka import KafkaBroker
from tests.judge.secured_listeners import Pki

SUITE = "TLS_AES_256_GCM_SHA384"
RECORDS, SHORT_RECORDS = 500_000, 300_000  # of each run


class Load(NamedTuple):
    batching: Mapping[str, object]
    goal: float | None
    is_encrypted: bool = True


LOADS = {
    "tls-none": Load(BATCH_16K, None, is_encrypted=False),
    "tls-produce-16k": Load(BATCH_16K, 0.6),
    "tls-produce-1m": Load(BATCH_1M, 0.6),
}
NAMES = tuple(LOADS)


class Side(NamedTuple):
    broker: Broker
    listener: TlsListener


def measure(setup: Setup, names: Sequence[str]) -> list[Figure]:
    pki = Pki(setup.workplace / "certificates")
    with ExitStack() as stack:
        sides = {side: stack.enter_context(started(setup, side, pki)) for side in setup.versions}
        return [figure for name in names for figure in compare(setup, name, sides, pki)]


def compare(setup: Setup, name: str, sides: Mapping[str, Side], pki: Pki) -> list[Figure]:
    batching, goal, is_encrypted = LOADS[name]
    records = SHORT_RECORDS if setup.is_short else RECORDS
    encryption = {"security__protocol": "SSL", "ssl__ca__location": pki.trust} if is_encrypted else {}
    options = {"topic": TOPIC, "records": records, "size": 1000, **COMMON, **batching, **encryption}
    bare_runs: list[Run] = []

    def run_and_check(side: str) -> Run:
        broker, listener = sides[side]
        with topic(broker, TOPIC):
            settle_disk()
            run = load("produce", listener if is_encrypted else broker, **options)
            proof = load("fetch", broker, topic=TOPIC, records=records)
        assert (proof.records, proof.sum) == (run.records, run.sum), f"{broker.name} has lost or changed records"
        return run

    def warm_up_peer() -> float:
        run = run_and_check(PEER)
        say(f"{name} warm-up: {summary(run)}")
        return run.cpu_per_gb

    def run_side(side: str) -> Run:
        """Each pair also gets a run of bare.c."""
        if side == KSTORE and is_encrypted:
            settle_disk()
            with tls_broker(pki.broker, pki.directory) as bare:
                bare_runs.append(load("produce", bare, **options))
        return undisturbed(lambda: run_and_check(side), tries=3)

    # Java encrypts slowly until that code is compiled.
    is_steady = warm_up_until_steady(warm_up_peer)
    run_and_check(KSTORE)
    runs = run_pairs(sides, run_side, setup.pairs(5), title=name, describe=summary)
    limit = f"{median(run.cpu_per_gb for run in bare_runs):.2f} s: a bare C program" if bare_runs else ""
    cpu = figure_of(name, "s of CPU per GB", runs, lambda run: run.cpu_per_gb, goal)
    return [cpu._replace(is_kafka_cold=not is_steady, limit=limit), *latency_figures(name, runs)]


def summary(run: Run) -> str:
    return f"{run.cpu_per_gb:.2f} s of CPU per GB; others used {run.other_cpus:.1f} CPUs"


def add_tls_listener(broker: Broker, pki: Pki) -> int:
    """Configures a second listener, and returns its port."""
    port = free_port()
    listeners = f"PLAINTEXT://{broker.bootstrap},SSL://127.0.0.1:{port}"
    controller = f",CONTROLLER://127.0.0.1:{broker.controller_port}" if isinstance(broker, KafkaBroker) else ""
    broker.overrides |= {
        "listeners": listeners + controller,
        "advertised.listeners": listeners,
        "listener.security.protocol.map": "PLAINTEXT:PLAINTEXT,SSL:SSL,CONTROLLER:PLAINTEXT",
        "ssl.cipher.suites": SUITE,
        **pki.stores(pki.broker),
    }
    return port


@contextmanager
def started(setup: Setup, side: str, pki: Pki) -> Iterator[Side]:
    broker = make_broker(setup.versions[side], setup.workplace / side)
    port = add_tls_listener(broker, pki)
    try:
        with broker:
            yield Side(broker, TlsListener(f"127.0.0.1:{port}", broker.pid))
    finally:
        remove(broker)
