"""Real clients with each mechanism and each ordinary mistake. Kafka 3.9.1 has to pass the same tests."""

import asyncio
import os
import re
import subprocess
from collections.abc import Iterator
from pathlib import Path
from typing import Any, NamedTuple

import aiokafka
import confluent_kafka
import kafka
import pytest

from kstore.errors import SaslAuthenticationError
from tests.fix_tls import connect, log_in
from tests.judge.java import wait_until
from tests.judge.kafka import KafkaBroker
from tests.judge.kstore import KstoreServer
from tests.judge.secured_listeners import (
    MECHANISMS,
    PASSWORD,
    PROTOCOLS,
    USER,
    Pki,
    add_scram_user,
    free_ports,
    jaas,
    secured_config,
)
from tests.judge.tools import KafkaTools

pytestmark = pytest.mark.full

TOPIC = "logins"
Ports = dict[str, int]


class Case(NamedTuple):
    listener: str
    java: str = "^ok$"
    librdkafka: str = "^ok$"
    mechanism: str = ""
    password: str = PASSWORD
    certificate: str = ""
    protocol: str = ""


INVALID = "(Invalid username or password|invalid credentials with SASL mechanism)"
BAD_TLS, NO_ANSWER = "SslAuthenticationException", "TimeoutException"
CLOSED = "Disconnected|alert|reset|POLLHUP|Broken pipe|Invalid response size|brokers are down"
CASES = {
    **{each: Case("SASL_SSL", mechanism=each) for each in MECHANISMS},
    **{f"{each} without TLS": Case("SASL_PLAINTEXT", mechanism=each) for each in ("PLAIN", "SCRAM-SHA-512")},
    "certificate": Case("SSL", certificate="alice"),
    "anonymous": Case("OPTIONAL"),
    **{
        f"{each} with wrong password": Case("SASL_SSL", f"SaslAuthenticationException.*{INVALID}", INVALID, each, "x")
        for each in MECHANISMS
    },
    "unknown mechanism": Case(
        "SASL_PLAINTEXT", "UnsupportedSaslMechanism", "Unsupported SASL mechanism", "SCRAM-SHA-256"
    ),
    "expired broker": Case("EXPIRED", BAD_TLS, "certificate verify failed", certificate="alice"),
    "wrong host name": Case("ELSEWHERE", BAD_TLS, "certificate verify failed", certificate="alice"),
    "expired client": Case("SSL", BAD_TLS, CLOSED, certificate="expired"),
    "no certificate": Case("SSL", BAD_TLS, CLOSED),
    "untrusted client": Case("SSL", BAD_TLS, CLOSED, certificate="untrusted"),
    "plain text to TLS": Case("SSL", NO_ANSWER, CLOSED, protocol="PLAINTEXT"),
    "TLS to plain text": Case("PLAINTEXT", NO_ANSWER, f"{CLOSED}|SSL handshake failed", protocol="SSL"),
    "no login": Case("SASL_PLAINTEXT", NO_ANSWER, CLOSED, protocol="PLAINTEXT"),
    "needless login": Case("PLAINTEXT", "IllegalSaslState", "current SASL state", "PLAIN", protocol="SASL_PLAINTEXT"),
}
# Java sends no certificate that the broker's authorities have not signed.
JAVA_CASES = CASES | {"untrusted but optional": Case("OPTIONAL", certificate="untrusted")}


@pytest.fixture(scope="module", params=["kstore", pytest.param("kafka", marks=[pytest.mark.kafka, pytest.mark.slow])])
def ports(request: pytest.FixtureRequest, pki: Pki, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Ports]:
    ports, directory = free_ports(), tmp_path_factory.mktemp("logins") / "data"
    options: dict[str, Any] = {"port": ports["PLAINTEXT"], "overrides": secured_config(pki, ports)}
    broker: KstoreServer | KafkaBroker = KstoreServer(directory, **options)
    if request.param == "kafka":
        zookeeper = request.getfixturevalue("zookeeper")
        options["overrides"]["zookeeper.connect"] = f"{zookeeper.connect}/logins"
        broker = KafkaBroker("3.9.1", directory, zookeeper=zookeeper, **options)

    def knows_user() -> bool:
        with connect(ports, "SASL_PLAINTEXT") as client:
            try:
                log_in(client, "SCRAM-SHA-512")
            except SaslAuthenticationError:
                return False
        return True

    with broker, connect(ports, "PLAINTEXT") as admin:
        admin.create_topic(TOPIC)
        add_scram_user(admin)
        wait_until(knows_user, timeout=30, what="the user can log in")
        yield ports
        assert PASSWORD not in broker.log_text()
        assert "Traceback" not in broker.log_text()


@pytest.fixture
def certificates(pki: Pki, other_pki: Pki) -> dict[str, Path]:
    return {"alice": pki.alice, "expired": pki.expired, "untrusted": other_pki.alice}


def common_settings(case: Case, ports: Ports) -> dict[str, Any]:
    return {
        "bootstrap.servers": f"127.0.0.1:{ports[case.listener]}",
        "security.protocol": case.protocol or PROTOCOLS[case.listener],
        **({"sasl.mechanism": case.mechanism} if case.mechanism else {}),
    }


def librdkafka_settings(case: Case, ports: Ports, pki: Pki) -> dict[str, Any]:
    login = {"sasl.username": USER, "sasl.password": case.password} if case.mechanism else {}
    return common_settings(case, ports) | login | {"ssl.ca.location": str(pki.trust)}


def python_settings(ports: Ports, pki: Pki, password: str) -> dict[str, Any]:
    common = common_settings(CASES["SCRAM-SHA-512"], ports)
    login = {"sasl_plain_username": USER, "sasl_plain_password": password, "ssl_context": pki.context()}
    return {key.replace(".", "_"): value for key, value in common.items()} | login


@pytest.mark.kafka
@pytest.mark.parametrize(
    "case",
    [
        pytest.param(case, id=name, marks=[pytest.mark.slow] * (case.java == NO_ANSWER))
        for name, case in JAVA_CASES.items()
    ],
)
def test_java(ports: Ports, pki: Pki, certificates: dict[str, Path], tools_39: KafkaTools, case: Case) -> None:
    settings = common_settings(case, ports) | pki.stores(certificates.get(case.certificate))
    settings |= {
        "sasl.jaas.config": jaas(case.mechanism, case.password),
        "max.block.ms": 3000 if case.java == NO_ANSWER else 50_000,
        "fetch.max.wait.ms": 10,
        "enable.idempotence": "false",
    }
    text = "".join(f"{key}={value}\n" for key, value in settings.items())
    assert re.search(case.java, tools_39.run("AuthenticationJudge", "round-trip", TOPIC, text))


@pytest.mark.parametrize("case", CASES.values(), ids=CASES)
def test_librdkafka(ports: Ports, pki: Pki, certificates: dict[str, Path], case: Case) -> None:
    outcomes: list[str] = []
    settings = librdkafka_settings(case, ports, pki) | {"error_cb": lambda error: outcomes.append(error.str())}
    if case.certificate:
        settings |= dict.fromkeys(("ssl.key.location", "ssl.certificate.location"), str(certificates[case.certificate]))
    producer = confluent_kafka.Producer(settings)
    producer.produce(TOPIC, bytes(100_000), on_delivery=lambda error, _: outcomes.append(str(error or "ok")))
    wait_until(lambda: producer.poll(0) >= 0 and bool(outcomes), timeout=60, what="a delivery or an error")
    assert re.search(case.librdkafka, outcomes[0])


@pytest.mark.kcat
def test_kcat(ports: Ports, pki: Pki) -> None:
    def kcat(name: str, *arguments: str) -> subprocess.CompletedProcess[str]:
        settings = [f"-X{key}={value}" for key, value in librdkafka_settings(CASES[name], ports, pki).items()]
        return subprocess.run(
            ["kcat", *settings, "-t", TOPIC, *arguments], input="kcat\n", capture_output=True, text=True
        )

    assert kcat("SCRAM-SHA-512", "-P").returncode == 0
    assert kcat("SCRAM-SHA-512", "-C", "-o-1", "-c1", "-m60").stdout == "kcat\n"
    refused = kcat("SCRAM-SHA-512 with wrong password", "-P")
    assert refused.returncode
    assert re.search(INVALID, refused.stderr)


def test_aiokafka(ports: Ports, pki: Pki, caplog: pytest.LogCaptureFixture) -> None:
    async def produce(password: str) -> Any:
        producer = aiokafka.AIOKafkaProducer(**python_settings(ports, pki, password))
        try:
            await producer.start()
            return await producer.send_and_wait(TOPIC, b"aiokafka")
        finally:
            await producer.stop()

    caplog.set_level("ERROR", "aiokafka")  # tests/chaos silences this logger
    assert asyncio.run(produce(PASSWORD)).offset >= 0
    with pytest.raises(aiokafka.errors.KafkaError):
        asyncio.run(produce("wrong"))
    assert re.search(INVALID, caplog.text)


@pytest.mark.slow
def test_kafka_python(ports: Ports, pki: Pki, caplog: pytest.LogCaptureFixture) -> None:
    producer = kafka.KafkaProducer(**python_settings(ports, pki, PASSWORD))
    assert producer.send(TOPIC, b"kafka-python").get(60).offset >= 0
    producer.close()

    def is_told_the_reason() -> bool:
        """kafka-python drops a response that it reads together with the end of the stream, and logs in again."""
        quick = {"bootstrap_timeout_ms": 1000, "reconnect_backoff_ms": 10, "reconnect_backoff_max_ms": 10}
        with pytest.raises(kafka.errors.KafkaError) as raised:
            kafka.KafkaProducer(**python_settings(ports, pki, "wrong"), **quick)
        return re.search(INVALID, f"{raised.value} {caplog.text}") is not None

    wait_until(is_told_the_reason, timeout=90, what="kafka-python reports the wrong password")


@pytest.mark.slow
def test_kafkajs(ports: Ports, pki: Pki, tmp_path: Path) -> None:
    install = ["npm", "install", "--ignore-scripts", "--no-audit", "--prefix", str(tmp_path), "kafkajs@2.2.4"]
    subprocess.run(install, check=True)
    script, environment = (
        Path(__file__).with_name("kafkajs_client.js"),
        os.environ | {"NODE_PATH": f"{tmp_path}/node_modules"},
    )
    for password, outcome in ((PASSWORD, "ok"), ("wrong", "KafkaJSSASLAuthenticationError")):
        command = ["node", str(script), f"127.0.0.1:{ports['SASL_SSL']}", str(pki.trust), USER, password, TOPIC]
        assert subprocess.check_output(command, env=environment, text=True).strip() == outcome
