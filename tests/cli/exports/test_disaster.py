"""An application loses three secured brokers and their ZooKeeper, and returns with the commands of the manual."""

import io
import json
import re
import shutil
import subprocess
import sys
from contextlib import ExitStack, closing, contextmanager, suppress
from pathlib import Path
from random import Random

import fastavro
import pytest
from confluent_kafka import Consumer, KafkaException, Producer

from kstore.security.jaas import PLAIN_MODULE, SCRAM_MODULE
from tests.judge.home import REPOSITORY
from tests.judge.java import wait_until
from tests.judge.kafka import ZooKeeper
from tests.judge.kstore import KstoreServer
from tests.judge.secured_listeners import Pki

pytestmark = [pytest.mark.kafka, pytest.mark.minio, pytest.mark.extended, pytest.mark.timeout(600)]

PARTITIONS = 3
STEPS = ("Keep all", "creating", "restoring", "replaying", "setting the offsets", "setting the group")
ADMIN = f'{PLAIN_MODULE} required username="admin" password="secret" user_admin="secret";'
SETTINGS = {
    "authorizer.class.name": "kafka.security.authorizer.AclAuthorizer",
    "super.users": "User:admin",
    "inter.broker.listener.name": "SASL_SSL",
    "sasl.enabled.mechanisms": "PLAIN,SCRAM-SHA-512",
    "sasl.mechanism.inter.broker.protocol": "PLAIN",
    "listener.name.sasl_ssl.plain.sasl.jaas.config": ADMIN,
    "listener.name.sasl_ssl.scram-sha-512.sasl.jaas.config": f"{SCRAM_MODULE} required;",
    "default.replication.factor": "3",
    "min.insync.replicas": "2",
    "group.initial.rebalance.delay.ms": "0",
    "offsets.topic.num.partitions": "3",
    "transaction.state.log.num.partitions": "1",
}
# There are enough of them for a kill to interrupt their replay.
SCHEMAS = [
    {"type": "record", "name": "Order", "fields": [{"name": f"number{id}", "type": "long"}]} for id in range(1000)
]


class Application:
    def __init__(self, bootstrap, pki):
        self._settings = {
            "bootstrap.servers": bootstrap,
            "security.protocol": "SASL_SSL",
            "ssl.ca.location": str(pki.trust),
            "sasl.mechanism": "SCRAM-SHA-512",
            "sasl.username": "app",
            "sasl.password": "secret",
        }

    def register_schemas(self):
        producer = Producer(self._settings | {"batch.size": 900, "enable.idempotence": True})
        for id, schema in enumerate(SCHEMAS):
            producer.produce("_schemas", json.dumps(schema), str(id))
        assert producer.flush(60) == 0

    def write(self, numbers):
        """Aborts each fourth transaction. Returns the other orders by partition and offset."""

        def on_delivery(error, message):
            assert error is None
            sent[message.partition(), message.offset()] = {f"number{int(message.key())}": int(message.key())}

        producer, committed = Producer(self._settings | {"transactional.id": "app-writer"}), {}
        producer.init_transactions(60)
        for index, first in enumerate(numbers[::9]):
            producer.begin_transaction()
            sent = {}
            for number in range(first, first + 9):
                fastavro.schemaless_writer(body := io.BytesIO(), SCHEMAS[number], {f"number{number}": number})
                value = number.to_bytes(5) + body.getvalue()
                producer.produce("orders", value, str(number), number % PARTITIONS, on_delivery=on_delivery)
            assert producer.flush(60) == 0
            if index % 4 == 1:
                producer.abort_transaction(60)
            else:
                producer.commit_transaction(60)
                committed |= sent
        return committed

    def consume(self, group, topic, count, reset):
        """Returns the first `count` messages, and commits them."""
        own = {"group.id": group, "auto.offset.reset": reset, "enable.auto.commit": False, "fetch.wait.max.ms": 20}
        with closing(Consumer(self._settings | own)) as consumer:
            consumer.subscribe([topic])
            messages = consumer.consume(count, 60)
            if errors := [each.error() for each in messages if each.error()]:
                raise KafkaException(errors[0])
            consumer.commit(asynchronous=False)
        return messages

    def read(self, group, count, schemas, reset="earliest"):
        return {
            (each.partition(), each.offset()): fastavro.schemaless_reader(
                io.BytesIO(each.value()[5:]), schemas[int.from_bytes(each.value()[:5])]
            )
            for each in self.consume(group, "orders", count, reset)
        }


@contextmanager
def secured_cluster(directory, settings, pki, monkeypatch):
    """Afterwards nothing is left of it."""
    with ExitStack() as stack:
        zookeeper = stack.enter_context(ZooKeeper(directory / "zookeeper"))
        servers = [KstoreServer(directory / str(number)) for number in range(3)]
        for number, server in enumerate(servers):
            own = {"broker.id": str(number), "zookeeper.connect": zookeeper.connect}
            listeners = dict.fromkeys(("listeners", "advertised.listeners"), f"SASL_SSL://{server.bootstrap}")
            server.overrides = SETTINGS | settings | pki.stores(pki.broker) | own | listeners
            stack.callback(server.kill)
            server.spawn_only()
        for server in servers:
            server.wait_until_settled()
        monkeypatch.setenv("KSTORE_BOOTSTRAP_SERVER", bootstrap := ",".join(each.bootstrap for each in servers))
        yield Application(bootstrap, pki)
    shutil.rmtree(directory)


def kill_at_random_points(line):
    """Kills the command twice shortly after the start of each of its steps. Returns the number of kills."""
    dice, kills = Random(1), 0
    for index in range(len(STEPS)):
        for limit_s in (0.02, 0.2):
            command = [sys.executable, "-m", "kstore.cli.main", *line.split()]
            with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as process:
                any(each.startswith(STEPS[index:]) for each in process.stdout)
                with suppress(subprocess.TimeoutExpired):
                    process.wait(dice.uniform(0, limit_s))
                process.kill()
            assert process.returncode in (0, -9)
            kills += process.returncode != 0
    return kills


def test_application_returns_and_its_groups_skip_nothing(kstore, minio, tmp_path, monkeypatch):
    def run(line):
        ran = kstore(*line.split())
        assert ran.status == 0, ran.out + ran.err
        return ran

    def archive_ends():
        return [row.get("end_offset", 0) for row in kstore("remote", "list", address, "orders", "--json").rows] or [0]

    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("KSTORE_CLIENT_CONFIG", "admin.properties")
    address, pki = minio.new_bucket(), Pki(tmp_path / "pki")
    login = {"security.protocol": "SASL_SSL", "sasl.mechanism": "PLAIN", "sasl.jaas.config": ADMIN} | pki.stores(None)
    Path("admin.properties").write_text("".join(f"{key}={value}\n" for key, value in login.items()))
    page = (REPOSITORY / "docs/failures/restore-cluster.md").read_text().replace("s3://bucket/kstore", address)
    export, init, plan, execute = re.findall(r"^ *kstore (.*)", page.partition("## Export and")[0], re.MULTILINE)

    with secured_cluster(tmp_path / "old", minio.broker_settings(address), pki, monkeypatch) as app:
        run(init)
        run("users add app --password secret")
        run("acls add --user app --operation All --topic orders --topic _schemas")
        run("acls add --user app --operation All --group app- --transactional-id app- --prefixed")
        run("topics create _schemas -c cleanup.policy=compact -c max.message.bytes=1000")
        run(f"topics create orders --partitions {PARTITIONS} -c remote.storage.enable=true -c segment.bytes=900")
        app.register_schemas()
        committed = app.write(range(135))
        wait_until(lambda: min(archive_ends()) > 30, timeout=60, what="uploads")
        counts = {"app-billing": len(committed), "app-audit": 10}
        seen = {group: app.read(group, count, SCHEMAS) for group, count in counts.items()}
        run(export)
    ends = archive_ends()

    with secured_cluster(tmp_path / "new", minio.broker_settings(address), pki, monkeypatch) as app:
        assert "new directory" in kstore(*export.split()).err
        run(init)
        assert "lowered" in run(plan).out
        assert kill_at_random_points(execute) >= 3
        output = run(execute).out
        assert "app needs a password" in output
        lost_from = [int(re.search(rf"orders-{number} (\d+)\.\.", output)[1]) for number in range(PARTITIONS)]
        assert all(first >= end for first, end in zip(lost_from, ends, strict=True))
        run("users add app --password secret")

        assert len(run("consume _schemas --exit-at-end").out.splitlines()) == len(SCHEMAS)
        schemas = [
            json.loads(each.value()) for each in app.consume("app-registry", "_schemas", len(SCHEMAS), "earliest")
        ]
        archived = {place: order for place, order in committed.items() if place[1] < lost_from[place[0]]}
        later = app.write(range(500, 527))
        assert app.read("app-new", len(archived | later), schemas) == archived | later
        for group, before in seen.items():
            unread = {place: order for place, order in archived.items() if place not in before} | later
            assert app.read(group, len(unread), schemas, reset="error") == unread
        with pytest.raises(KafkaException, match="GROUP_AUTHORIZATION_FAILED"):
            app.read("other", 1, schemas)
        assert "nothing was changed" in run(execute).out
