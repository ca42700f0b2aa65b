"""Kafka is the judge of quotas: results of requests, delays, precedence, and the records in the metadata log."""

import uuid
from collections.abc import Iterator
from pathlib import Path

import pytest

from kstore.cli.main import main
from tests.fix_broker import Client, StartBroker, batch, fetch_request
from tests.fix_kafka import StartKafka
from tests.judge.features import set_transaction_version
from tests.judge.home import KAFKA_4
from tests.judge.java import free_port, wait_until
from tests.judge.kafka import KafkaBroker
from tests.judge.kstore import KstoreServer
from tests.judge.tools import KafkaTools
from tests.judge.topics import create_topic
from tests.judge.wire_client import WireClient
from tests.server.quotas.cases import INVALID, SELECTIONS, STORED, WITHOUT_CHANGE
from tests.server.quotas.requests import alter, describe, entry, produce_delay_ms, set_quota

pytestmark = pytest.mark.kafka

VERSIONS = ["3.9.1", KAFKA_4]
# The entities that apply to an anonymous client with the id "app", strongest first.
LEVELS = [
    f"{user} {client_id}".strip()
    for user in ("user=ANONYMOUS", "user", "")
    for client_id in ("client-id=app", "client-id", "")
][:-1]


def wait_for_changes(client: Client) -> None:
    """Kafka applies a change after its response. All changes are applied when a later one can be seen."""
    for values in ({"request_percentage": 1.0}, {}):
        set_quota(client, "user=marker", request_percentage=values.get("request_percentage"))
        wanted = {"user=marker": values} if values else {}
        wait_until(lambda wanted=wanted: describe(client, "user=marker") == wanted, timeout=30, what="the change")


def new_topic(port: int) -> str:
    name = f"quota-{uuid.uuid4().hex[:12]}"
    with WireClient(port) as client:
        create_topic(client, name)
    return name


@pytest.fixture(params=["kafka_39", "kafka_4"])
def ports(request: pytest.FixtureRequest, start_broker: StartBroker) -> Iterator[tuple[int, int]]:
    """The ports of a shared Kafka and of kstore. Kafka's quotas are removed at the end."""
    port = request.getfixturevalue(request.param).port
    yield port, start_broker().port
    with Client(port) as client:
        wait_for_changes(client)
        alter(client, *(entry(entity, **dict.fromkeys(values)) for entity, values in describe(client).items()))
        wait_for_changes(client)


def test_requests_have_the_same_results(ports: tuple[int, int]) -> None:
    def results(port: int) -> list[object]:
        with Client(port) as client:
            found: list[object] = [alter(client, *(entry(entity, **values) for entity, values in STORED.items()))]
            found += [alter(client, each) for each in (*INVALID, *WITHOUT_CHANGE)]
            found.append(alter(client, entry("user=bob", producer_byte_rate=1), INVALID[1], validate_only=True))
            found.append(alter(client, *WITHOUT_CHANGE[:2], version=0))  # the same entity twice
            wait_for_changes(client)
            found += [describe(client, selection, strict=strict) for selection, strict in SELECTIONS]
            found.append(alter(client, entry("user=ada", producer_byte_rate=None, request_percentage=2.5), INVALID[1]))
            wait_for_changes(client)
            return [*found, describe(client, version=0)]

    kafka, kstore = map(results, ports)
    assert kstore == kafka


def test_delays_are_the_same(ports: tuple[int, int]) -> None:
    def delays_ms(port: int) -> tuple[int, int]:
        topic = new_topic(port)
        with Client(port) as admin, Client(port, client_id=topic) as producer, Client(port, client_id=topic) as reader:
            set_quota(admin, f"client-id={topic}", producer_byte_rate=1000, consumer_byte_rate=1000)
            wait_for_changes(admin)
            admin.produce(topic, batch(bytes(9000)))
            request = fetch_request({(topic, 0): 0}, session_epoch=0)
            assert reader.ask(request, 12).throttle_time_ms == 0
            throttled = reader.ask(request, 12)
            assert (throttled.error_code, throttled.session_id, throttled.responses) == (0, 0, [])
            return produce_delay_ms(producer, topic, 50_000), throttled.throttle_time_ms

    (kafka_produce, kafka_fetch), (kstore_produce, kstore_fetch) = map(delays_ms, ports)
    assert kstore_produce == kafka_produce > 0
    # The second fetch of each comes at another time in its window.
    assert kstore_fetch == pytest.approx(kafka_fetch, abs=1100)


@pytest.mark.slow
@pytest.mark.parametrize("version", VERSIONS)
def test_precedence_and_shared_counters_are_the_same(
    version: str, start_kafka: StartKafka, start_broker: StartBroker
) -> None:
    def delays_s(port: int) -> list[float]:
        topic, found = new_topic(port), []
        with Client(port) as admin:
            for rate, entity in enumerate(LEVELS, 1):
                set_quota(admin, entity, producer_byte_rate=rate)
            for entity in LEVELS:
                wait_for_changes(admin)
                for client_id in ("app", "other", None):
                    with Client(port, client_id=client_id) as client:
                        found.append(produce_delay_ms(client, topic, 100_000) / 1000)
                set_quota(admin, entity, producer_byte_rate=None)
        return found

    # One window outlasts the test, so the delays differ only by its duration. Those of two levels differ by hours.
    overrides = {"quota.window.size.seconds": "600"}
    kafka = delays_s(start_kafka(version, overrides=overrides).port)
    assert delays_s(start_broker(overrides=overrides).port) == pytest.approx(kafka, abs=60)


def test_kafkas_tool_sets_shows_and_deletes_quotas(start_broker: StartBroker, tools_39: KafkaTools) -> None:
    broker = start_broker()
    address, entity = f"127.0.0.1:{broker.port}", ("--user-defaults", "--client=app")
    tools_39.configs(address, "--alter", *entity, "--add-config=producer_byte_rate=1000,request_percentage=50")
    tools_39.configs(address, "--alter", *entity, "--delete-config=request_percentage")
    assert tools_39.configs(address, "--describe", *entity).strip().endswith("'app' are producer_byte_rate=1000.0")
    assert produce_delay_ms(broker.connect(client_id="app"), new_topic(broker.port), 50_000) > 40_000


@pytest.mark.slow
@pytest.mark.timeout(600)
@pytest.mark.parametrize("version", VERSIONS)
def test_quotas_in_the_metadata_log_make_a_round_trip(version: str, tmp_path: Path, tools_39: KafkaTools) -> None:
    data, port = tmp_path / "data", free_port()
    kstore, kafka = KstoreServer(data, port=port, overrides={"node.id": "1"}), KafkaBroker(version, data, port=port)
    for step, broker in enumerate((kstore, kafka, kstore)):
        with broker:
            if step == 0 and version == "3.9.1":
                set_transaction_version(port, 0)
            topic = new_topic(port)
            for earlier in range(3):
                with Client(port, client_id=f"app {earlier}") as client:
                    assert (produce_delay_ms(client, topic, 50_000) > 40_000) == (earlier < step)
            if broker is kafka:
                entity = ("--user-defaults", f"--client=app {step}")
                tools_39.configs(broker.bootstrap, "--alter", *entity, "--add-config=producer_byte_rate=1000")
            else:
                entity = ("--default-user", f"--client-id=app {step}")
                assert main(["quotas", "set", *entity, "--producer-byte-rate=1kB", "-b", broker.bootstrap]) == 0
            broker.stop()
