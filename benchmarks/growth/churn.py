"""The memory of a broker while clients come and go. Fails if a client leaves more behind than the broker must keep."""

import tempfile
from collections.abc import Callable, Mapping, Sequence
from pathlib import Path
from statistics import linear_regression
from typing import NamedTuple

from benchmarks.growth.clients import GROUP, TOPIC, join_request, leave, rebalance
from benchmarks.growth.requests import check
from benchmarks.growth.site import wait_for
from benchmarks.report import verdict
from benchmarks.side_by_side.machine import memory_mb
from kstore.protocol.messages.api_versions import ApiVersionsRequest
from kstore.protocol.messages.find_coordinator import FindCoordinatorRequest
from kstore.protocol.messages.heartbeat import HeartbeatRequest
from kstore.protocol.messages.init_producer_id import InitProducerIdRequest
from kstore.protocol.messages.metadata import MetadataRequest
from kstore.protocol.messages.offset_fetch import OffsetFetchRequest
from tests.fix_broker import Client, batch
from tests.fix_tls import connect, log_in
from tests.judge.kstore import KstoreServer
from tests.judge.secured_listeners import Pki, free_ports, secured_config

SAMPLES = 20
# Caches with a limit fill up during the first samples.
WARM_UP_SAMPLES = 5
MAX_LEAKED_BYTES = 20
MAX_PRODUCER_BYTES = 500
SHORT_EXPIRY = {"producer.id.expiration.ms": "1000", "producer.id.expiration.check.interval.ms": "1000"}


def produce(client: Client) -> None:
    producer = client.ask(InitProducerIdRequest(transactional_id=None), 4)
    records = batch(b"value", producer_id=producer.producer_id, producer_epoch=producer.producer_epoch, base_sequence=0)
    check([producer, client.produce(TOPIC, records)])


def consume(client: Client) -> None:
    member_id = client.ask(join_request(""), 7).member_id
    generation = rebalance({member_id: client})
    check([client.ask(HeartbeatRequest(group_id=GROUP, generation_id=generation, member_id=member_id), 4)])
    check([client.fetch(TOPIC, 0, session_epoch=0)])
    leave(client, [member_id])


class Visit(NamedTuple):
    """The requests of one client, and the memory that may stay after it."""

    act: Callable[[Client], None]
    listener: str = "PLAINTEXT"
    settings: Mapping[str, str] = {}
    max_kept_bytes: int = MAX_LEAKED_BYTES


VISITS = {
    "producers": Visit(produce, max_kept_bytes=MAX_PRODUCER_BYTES),
    "expiring-producers": Visit(produce, settings=SHORT_EXPIRY),
    "expiring-producers-sasl-ssl": Visit(produce, "SASL_SSL", SHORT_EXPIRY),
    "consumers": Visit(consume, settings={"group.initial.rebalance.delay.ms": "0"}),
}
CHOICES = {"only": tuple(VISITS)}


def resident_mb(visit: Visit, clients: int, directory: Path) -> list[float]:
    """SAMPLES samples of the broker's memory. Each client has an id of its own, and every other ends with a reset."""
    pki, ports = Pki(directory / "pki"), free_ports()
    context, samples = pki.context(), []
    settings = secured_config(pki, ports) | dict(visit.settings)
    with KstoreServer(directory / "data", port=ports["PLAINTEXT"], overrides=settings) as server:
        with Client(server.port) as client:
            client.create_topic(TOPIC)
            wait_for(lambda: client.ask(FindCoordinatorRequest(key=GROUP), 3).error_code == 0, "a coordinator")
            wait_for(lambda: client.ask(OffsetFetchRequest(group_id=GROUP), 7).error_code == 0, "a loaded coordinator")
        for number in range(1, clients + 1):
            with connect(ports, visit.listener, context if visit.listener == "SASL_SSL" else None) as client:
                client.client_id = f"client-{number}"
                client.ask(ApiVersionsRequest(), 0)
                if visit.listener == "SASL_SSL":
                    log_in(client)
                client.ask(MetadataRequest(topics=[MetadataRequest.MetadataRequestTopic(name=TOPIC)]), 12)
                visit.act(client)
                if number % 2:
                    client.reset()
            if number % (clients // SAMPLES) == 0:
                samples.append(memory_mb(server.pid))
    return samples


def main(only: Sequence[str] = CHOICES["only"], clients: int = 100_000) -> bool:
    has_leak = False
    for name in only:
        with tempfile.TemporaryDirectory(prefix="kstore-churn-") as directory:
            samples = resident_mb(VISITS[name], clients, Path(directory))
        warm = samples[WARM_UP_SAMPLES:]
        kept_bytes = 1e6 * linear_regression(range(len(warm)), warm).slope / (clients // SAMPLES)
        has_leak |= kept_bytes > VISITS[name].max_kept_bytes
        goal = verdict(kept_bytes, VISITS[name].max_kept_bytes)
        print(f"{name}: {kept_bytes:.0f} bytes stay for each of {clients:,} clients. Goal: {goal}")
        print("  MB:", *(f"{each:.1f}" for each in samples), flush=True)
    return has_leak
