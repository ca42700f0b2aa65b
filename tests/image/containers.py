"""The built image. Only `make image-test` runs this file, in a network namespace without a way out.

So all ports are those of the compose files, and each host name in them is the loopback address.
"""

import json
import os
import socket
import subprocess
import time
import uuid
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from pathlib import Path
from typing import Any
from urllib.request import Request, urlopen

import pytest
import yaml
from confluent_kafka import Consumer, Producer

from deploy.image.podman import IMAGE, LIMITS, PODMAN
from tests.fix_kafka import StartKafka
from tests.image.cases import ACCEPTED, REFUSED, Case
from tests.image.container import Container, Run, podman
from tests.image.modules import COMMANDS
from tests.judge.home import KAFKA_4, REPOSITORY
from tests.judge.java import wait_until
from tests.judge.kafka import ZooKeeper
from tests.judge.records import values_in, write
from tests.judge.schemas import orders_in_all_formats, running_registry
from tests.judge.secured_listeners import Pki, jaas
from tests.lab.fast_tls import SCRIPT, check_openssl

VOLUME = "/var/lib/kafka/data"
LOCALHOST = "127.0.0.1:9092"
KAFKAS_CLUSTER_ID = "5L6g3nShT-eMCtK--X86sw"


@pytest.fixture(scope="module", autouse=True)
def _own_network() -> None:
    assert len(Path("/proc/net/route").read_text().splitlines()) <= 1, "run `make image-test`"


@pytest.fixture
def run() -> Iterator[Run]:
    with ExitStack() as stack:

        def run(*options: str, **keywords: Any) -> Container:
            container = Container()
            stack.callback(container.remove)
            container.run(*options, **keywords)
            return container

        yield run


@pytest.fixture
def start(run: Run) -> Run:
    def start(*options: str, **keywords: Any) -> Container:
        container = run(*options, **keywords)
        container.wait_until_healthy()
        return container

    return start


@pytest.fixture
def volume() -> Iterator[str]:
    name = podman("volume", "create", f"kstore-test-{uuid.uuid4().hex[:8]}").stdout.strip()
    yield name
    podman("volume", "rm", "--force", name)


def on_loopback(*hosts: str) -> list[str]:
    return [f"--add-host={host}:127.0.0.1" for host in hosts]


def test_broker_without_settings_serves_the_host_through_a_published_port(start: Run) -> None:
    broker = start("--publish=9092:9092", network="bridge")
    write(LOCALHOST, "orders", [b"tea"])
    assert values_in(LOCALHOST, "orders") == [b"tea"]
    assert broker.shell("id -un; id -u; cat /proc/1/comm").split() == ["appuser", "1000", "kstore-server"]
    assert broker.shell("command -v cc || command -v gcc || echo none") == "none\n"
    assert "orders-0" in broker.shell(f"ls {VOLUME}").split()
    assert broker.stop() == 0
    assert "WARNING" not in broker.log()


def client_file(protocol: str) -> str:
    lines = [f"security.protocol={protocol}"]
    if protocol == "SSL":
        lines += ["ssl.ca.location=/etc/kafka/secrets/trust.pem"]
        lines += [f"ssl.{part}.location=/etc/kafka/secrets/alice.pem" for part in ("key", "certificate")]
    if protocol == "SASL_PLAINTEXT":
        lines += ["sasl.mechanism=PLAIN", f"sasl.jaas.config={jaas('PLAIN')}"]
    return "\n".join(lines)


@pytest.mark.parametrize("case", ACCEPTED, ids=lambda case: case.name)
def test_compose_file_serves_a_group_on_each_listener(
    case: Case, start: Run, pki: Pki, tmp_path: Path, request: pytest.FixtureRequest
) -> None:
    secrets = tmp_path / "secrets"
    case.write_secrets(secrets, pki)
    (secrets / "trust.pem").write_bytes(pki.trust.read_bytes())
    (secrets / "alice.pem").write_bytes(pki.alice.read_bytes())
    if case.setting("ZOOKEEPER_CONNECT"):
        zookeeper = ZooKeeper(tmp_path / "zookeeper")
        zookeeper.port = 2181
        request.addfinalizer(zookeeper.kill)
        zookeeper.start()
    options = [f"--hostname={case.host}", f"--volume={secrets}:/etc/kafka/secrets:ro"]
    broker = start(*options, *on_loopback(case.host, "zookeeper"), environment=case.environment)
    assert "failed authentication" not in broker.log()
    if case.check:
        broker.shell(case.check)

    pairs = case.setting("LISTENER_SECURITY_PROTOCOL_MAP") or "PLAINTEXT:PLAINTEXT"
    protocols = dict(pair.split(":") for pair in pairs.split(","))
    for listener in case.setting("ADVERTISED_LISTENERS").split(","):
        name, address = listener.replace("://:", f"://{case.host}:").split("://")
        connection = f"--bootstrap-server {address} --command-config /tmp/client"
        steps = f"""
            cat > /tmp/client
            /opt/kafka/bin/kafka-topics.sh {connection} --create --if-not-exists --topic {name}
            echo tea | kstore produce {name} {connection}
            kstore consume {name} --group {name} --count 1 {connection}
        """
        assert broker.shell(steps, client_file(protocols[name])).splitlines()[-1] == "tea"
    assert broker.stop() == 0
    assert "level=ERROR" not in broker.log()


@pytest.mark.parametrize("case", REFUSED, ids=lambda case: case.name)
def test_refused_compose_file_ends_with_the_name_of_the_variable(case: Case, run: Run) -> None:
    broker = run(environment=case.environment)
    assert broker.wait() == 2
    assert f"{case.refused}: " in broker.log()


@pytest.mark.parametrize("mount_point", [VOLUME, "/tmp/kraft-combined-logs", "/tmp/kafka-logs", "/bitnami"])
def test_recreated_container_has_the_records(volume: str, start: Run, mount_point: str) -> None:
    first = start(f"--volume={volume}:{mount_point}")
    write(LOCALHOST, "orders", [b"tea"])
    first.remove()
    start(f"--volume={volume}:{mount_point}")
    assert values_in(LOCALHOST, "orders") == [b"tea"]


def test_slips_with_a_volume_are_refused_and_keep_the_records(volume: str, start: Run, run: Run) -> None:
    mount = f"--volume={volume}:{VOLUME}"
    first = start(mount, "--env=CLUSTER_ID=first")
    write(LOCALHOST, "orders", [b"tea"])

    def refusal(*options: str) -> str:
        container = run(mount, *options, network="none")
        assert container.wait() in (1, 2)
        assert "Traceback" not in container.log()
        return container.log()

    assert "failed to acquire the lock" in refusal()
    assert first.stop() == 0
    assert "belongs to cluster first" in refusal("--env=CLUSTER_ID=second")
    assert "belongs to node 1" in refusal("--env=KAFKA_NODE_ID=2")
    assert "did you mean" in refusal("--env=KAFKA_LOG_RETENTION_HOUR=-1")
    assert "not a readable and writable directory" in refusal("--user=1234:1234")
    assert "has no __cluster_metadata-0" in refusal("--env=KAFKA_METADATA_LOG_DIR=/tmp/metadata")
    start(mount)
    assert values_in(LOCALHOST, "orders") == [b"tea"]


@pytest.mark.parametrize(("signal", "status"), [("TERM", 0), ("KILL", 137)])
def test_stop_under_load_keeps_all_acknowledged_records(volume: str, start: Run, signal: str, status: int) -> None:
    broker = start(f"--volume={volume}:{VOLUME}")
    acknowledged: list[bytes] = []
    producer = Producer({"bootstrap.servers": LOCALHOST, "enable.idempotence": True, "batch.num.messages": 1})

    def on_delivery(error: object, message: Any) -> None:
        if error is None:
            acknowledged.append(message.value())

    def produce_some() -> None:
        while len(producer) < 1000:
            producer.produce("orders", uuid.uuid4().bytes, on_delivery=on_delivery)
        producer.poll(0.01)

    while len(acknowledged) < 1000:
        produce_some()
    with ThreadPoolExecutor() as threads:
        stopped = threads.submit(broker.stop, signal)
        while not stopped.done():
            produce_some()
    assert stopped.result() == status
    producer.purge()
    producer.flush(30)
    broker.remove()
    start(f"--volume={volume}:{VOLUME}")
    assert values_in(LOCALHOST, "orders")[: len(acknowledged)] == acknowledged


def test_volume_goes_from_kafka_to_the_image_and_back(start: Run, start_kafka: StartKafka) -> None:
    kafka = start_kafka(KAFKA_4, cluster_id=KAFKAS_CLUSTER_ID)
    write(kafka.bootstrap, "orders", [b"of Kafka"])
    kafka.stop()
    for path in (kafka.log_directory, *kafka.log_directory.rglob("*")):
        os.chown(path, 1000, 1000)
    broker = start(f"--volume={kafka.log_directory}:/tmp/kafka-logs")
    write(LOCALHOST, "orders", [b"of kstore"])
    assert broker.stop() == 0
    kafka.start()
    assert values_in(kafka.bootstrap, "orders") == [b"of Kafka", b"of kstore"]


def test_broker_that_waits_for_its_controller_is_not_healthy_and_stops(run: Run) -> None:
    settings = ("PROCESS_ROLES=broker", "NODE_ID=1", "CONTROLLER_LISTENER_NAMES=CONTROLLER")
    settings += ("CONTROLLER_QUORUM_VOTERS=2@127.0.0.1:9093", f"ADVERTISED_LISTENERS=PLAINTEXT://{LOCALHOST}")
    with socket.create_server(("127.0.0.1", 9093)) as silent:
        broker = run(*(f"--env=KAFKA_{each}" for each in settings))
        silent.settimeout(60)
        with silent.accept()[0]:
            assert not broker.is_healthy()
            assert broker.stop() == 143


def test_health_check_follows_the_arguments_of_the_start(start: Run) -> None:
    command = ("/etc/kafka/docker/run", "KAFKA_LISTENERS=PLAINTEXT://127.0.0.1:19092", "--create-topic", "orders")
    broker = start("--read-only", "--user=4711:0", command=command)
    assert broker.shell("kafka-topics --bootstrap-server :19092 --list") == "orders\n"


def test_set_up_step_waits_for_the_broker(start: Run, run: Run) -> None:
    step = run(command=("kafka-topics.sh", "--bootstrap-server", LOCALHOST, "--create", "--topic", "orders"))
    start()
    assert (step.wait(), step.log()) == (0, "Created topic orders.\n")


def test_console_of_the_example_shows_its_broker(start: Run, run: Run) -> None:
    services = yaml.safe_load((REPOSITORY / "examples/compose.yaml").read_text())["services"]
    start(*on_loopback("kafka"), environment=services["kafka"]["environment"])
    write(LOCALHOST, "orders", [b"tea"])
    command = tuple(services["console"]["command"].split())
    console = run(*on_loopback("kafka"), "--env=KSTORE_CONSOLE_TOKEN=a-token-for-this-test", command=command)
    wait_until(lambda: "8092" in console.log(), timeout=60, what="the console prints its address")
    console.shell(services["console"]["healthcheck"]["test"])
    request = Request(
        "http://localhost:8092/api/pages/topics", headers={"Authorization": "Bearer a-token-for-this-test"}
    )
    with urlopen(request, timeout=60) as response:
        assert b'"orders"' in response.read()


def test_cluster_of_the_example_outlives_a_broker(run: Run, tmp_path: Path, request: pytest.FixtureRequest) -> None:
    """ZooKeeper runs outside. Each broker binds its own loopback address, because all have the same inner port."""
    services = yaml.safe_load((REPOSITORY / "examples/compose-cluster.yaml").read_text())["services"]
    zookeeper = ZooKeeper(tmp_path / "zookeeper")
    zookeeper.port = 2181
    request.addfinalizer(zookeeper.kill)
    zookeeper.start()
    names = [f"--add-host={name}:127.0.0.{number}" for number, name in enumerate(services, 1)]
    settings = [each["environment"] for each in services.values() if "build" in each]
    brokers = [
        run(*names, environment=each | {"KAFKA_LISTENERS": each["KAFKA_ADVERTISED_LISTENERS"]}) for each in settings
    ]
    for broker in brokers:
        broker.wait_until_healthy()
    write("127.0.0.1:9091", "orders", [b"tea"])
    assert all("orders-0" in broker.shell(f"ls {VOLUME}") for broker in brokers)
    assert brokers[0].stop() == 0
    write(LOCALHOST, "orders", [b"coffee"])
    assert values_in("127.0.0.1:9093", "orders") == [b"tea", b"coffee"]


def test_image_decodes_values_and_names_a_missing_extra(start: Run) -> None:
    broker = start()
    with running_registry() as registry:
        write(LOCALHOST, "orders", orders_in_all_formats(registry.url, "Ann"))
        lines = broker.shell(f"kstore consume orders -e --json --schema-registry {registry.url}").splitlines()
    assert [json.loads(each)["value_format"] for each in lines] == ["avro", "protobuf", "json"]
    assert "EXTRAS" in broker.shell(f"! kstore log export {VOLUME}/orders-0 -o /tmp/orders.parquet 2>&1")


@pytest.mark.parametrize("protocol", ["TLSv1.2", "TLSv1.3"])
def test_records_of_all_sizes_pass_through_tls(start: Run, pki: Pki, protocol: str) -> None:
    """Native code reads from the TLS objects of Python, and the image has another Python than the other tests."""
    settings = {"ADVERTISED_LISTENERS": f"SSL://{LOCALHOST}", "INTER_BROKER_LISTENER_NAME": "SSL"}
    settings |= {"SSL_KEYSTORE_TYPE": "PEM", "SSL_KEYSTORE_LOCATION": "/key.pem", "SSL_ENABLED_PROTOCOLS": protocol}
    broker = start(
        f"--volume={pki.broker}:/key.pem:ro", *(f"--env=KAFKA_{key}={each}" for key, each in settings.items())
    )
    check_openssl(broker.shell("python - 2>&1", SCRIPT))
    client = {"bootstrap.servers": LOCALHOST, "security.protocol": "SSL", "ssl.ca.location": str(pki.trust)}
    values = [os.urandom(size) for size in (*range(1, 2000), *range(16_100, 16_500), *[900_000] * 20)]
    producer = Producer(client | {"enable.idempotence": True, "batch.num.messages": 1})
    for value in values:
        producer.produce("orders", value)
    assert producer.flush(90) == 0
    with Consumer(client | {"group.id": "readers", "auto.offset.reset": "earliest"}) as consumer:
        consumer.subscribe(["orders"])
        assert [each.value() for each in consumer.consume(len(values), 90)] == values
    assert broker.stop() == 0
    assert "WARNING" not in broker.log()
    assert "ERROR" not in broker.log()


@pytest.fixture(scope="module")
def docker_host(tmp_path_factory: pytest.TempPathFactory) -> Iterator[str]:
    """podman with Docker's API."""
    directory = tmp_path_factory.mktemp("api")
    path, config = directory / "socket", directory / "containers.conf"
    config.write_text(f'[containers]\nlog_driver = "k8s-file"\ndefault_ulimits = {list(LIMITS[1::2])}\n')
    command = [*PODMAN, "system", "service", "--time=0", f"unix://{path}"]
    with subprocess.Popen(command, env=os.environ | {"CONTAINERS_CONF": str(config)}) as service:
        try:
            wait_until(path.exists, timeout=60, what="podman serves its API")
            yield f"unix://{path}"
        finally:
            service.terminate()


@pytest.mark.parametrize("module", COMMANDS)
def test_kafka_module_of_testcontainers_starts_the_image(
    docker_host: str, module: str, capsys: pytest.CaptureFixture[str]
) -> None:
    image = f"{IMAGE}:7.0.0" if module == "python-kraft" else f"{IMAGE}:latest"  # It wants a version of Confluent.
    podman("tag", IMAGE, image)
    # The reaper and the checks are other images, and there is no registry.
    settings = {"RYUK_DISABLED": "true", "CHECKS_DISABLE": "true", "HOST_OVERRIDE": "127.0.0.1"}
    variables = {f"TESTCONTAINERS_{name}": each for name, each in settings.items()}
    variables |= {"DOCKER_HOST": docker_host, "TESTCONTAINERS_CONNECTION_MODE": "docker_host"}
    pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE}
    with subprocess.Popen([*COMMANDS[module], image], env=os.environ | variables, text=True, **pipes) as program:
        assert program.stdout.readline() == "starting\n"
        began_s = time.monotonic()
        _, address = program.stdout.readline().split()
        write(address, "orders", [b"tea"])
        assert values_in(address, "orders") == [b"tea"]
        with capsys.disabled():
            print(f"\n{module}: the first record is read after {time.monotonic() - began_s:.1f} s")
    assert program.returncode == 0
