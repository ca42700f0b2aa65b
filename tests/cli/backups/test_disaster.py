"""Brokers, the backup and the store are killed under an exactly-once application, which then finishes on each point."""

import random
import shutil
import subprocess
import sys
from collections import Counter
from contextlib import ExitStack

import pytest

import kstore as library
from kstore.operations.backups.points.history import History
from kstore.security.jaas import PLAIN_MODULE
from tests.cli.backups.application import PARTITIONS, TOPICS, Application
from tests.embedded.logs import damage_in
from tests.fix_minio import Minio, use_environment
from tests.judge.home import KAFKA_4, REPOSITORY
from tests.judge.java import wait_until
from tests.judge.kafka import KafkaBroker, ZooKeeper
from tests.judge.secured_listeners import Pki
from tests.marks import amount
from tests.zk.zk_brokers import QUICK, STILL, kafka_member, kstore_member

pytestmark = [pytest.mark.kafka, pytest.mark.minio]
SLOW = [pytest.mark.slow, pytest.mark.timeout(3600)]

WAIT_S = 120
USERS = {name: f'{PLAIN_MODULE} required username="{name}" password="secret"' for name in ("admin", "backup")}
SECURED = {
    "authorizer.class.name": "kafka.security.authorizer.AclAuthorizer",
    "super.users": "User:admin",
    "inter.broker.listener.name": "SASL_SSL",
    "sasl.enabled.mechanisms": "PLAIN",
    "sasl.mechanism.inter.broker.protocol": "PLAIN",
    "listener.name.sasl_ssl.plain.sasl.jaas.config": f'{USERS["admin"]} user_admin="secret" user_backup="secret";',
}
REPLICATED = STILL | {
    "zookeeper.session.timeout.ms": "6000",
    "min.insync.replicas": "2",
    "offsets.topic.replication.factor": "3",
    "transaction.state.log.replication.factor": "3",
    "transaction.state.log.min.isr": "2",
}


class Source:
    def __init__(self, kind, directory, stack):
        self.login, self.files = {}, {}
        if kind == "kafka-4":
            counts = {key: value for key, value in QUICK.items() if key.endswith("partitions")}
            self.brokers = [KafkaBroker(KAFKA_4, directory / "kafka", overrides=counts)]
        else:
            zookeeper = stack.enter_context(ZooKeeper(directory / "zookeeper"))
            new_member = kafka_member if kind == "kafka-3" else kstore_member
            self.brokers = [new_member(directory, number, zookeeper, REPLICATED) for number in (1, 2, 3)]
        if kind == "secured kstore":
            self._secure(directory)
        for broker in self.brokers:
            stack.callback(broker.kill)
            self.start(broker)
        self.bootstrap = ",".join(each.bootstrap for each in self.brokers)

    def _secure(self, directory):
        pki = Pki(directory / "pki")
        for broker in self.brokers:
            listeners = dict.fromkeys(("listeners", "advertised.listeners"), f"SASL_SSL://{broker.bootstrap}")
            broker.overrides |= SECURED | pki.stores(pki.broker) | listeners
        common = {"security.protocol": "SASL_SSL", "sasl.mechanism": "PLAIN"}
        self.login = common | {"ssl.ca.location": str(pki.trust), "sasl.username": "admin", "sasl.password": "secret"}
        for name, jaas in USERS.items():
            values = common | pki.stores(None) | {"sasl.jaas.config": f"{jaas};"}
            (path := directory / f"{name}.properties").write_text(
                "".join(f"{key}={text}\n" for key, text in values.items())
            )
            self.files[name] = ["--command-config", str(path)]

    def start(self, broker):
        if self.login:
            starts = broker.log_text().count("ready version") if broker.log_directory.exists() else 0
            broker.spawn_only()
            wait_until(lambda: broker.log_text().count("ready version") > starts, timeout=WAIT_S, what="the broker")
        else:
            broker.start()

    def options(self, user):
        return ["-b", self.bootstrap, *self.files.get(user, ())]


def manuals_acls():
    page = (REPOSITORY / "docs/broker/backup.md").read_text()
    return [
        line.replace("'", "").split()[1:]
        for line in page.splitlines()
        if line.startswith("kstore acls add --user backup")
    ]


def finish_on(directory):
    """Returns the number of inputs."""

    def values(topic):
        return Counter(each.value for number in range(PARTITIONS) for each in broker.log(topic, number))

    assert not damage_in(directory)
    with library.Broker(directory, durable=False) as broker:
        inputs = values("input")
        with Application({"bootstrap.servers": broker.bootstrap_servers}, most=5000).running(feeds=False):
            wait_until(lambda: values("output") >= inputs, timeout=WAIT_S, what="the last result")
        assert values("middle") == values("output") == inputs
    shutil.rmtree(directory)
    return inputs.total()


@pytest.mark.parametrize(
    ("kind", "most_points"),
    [
        pytest.param("secured kstore", 12, marks=SLOW),
        pytest.param("secured kstore", None, marks=SLOW),
        pytest.param("kafka-3", None, marks=SLOW),
        pytest.param("kafka-4", None, marks=SLOW),
    ],
)
def test_application_finishes_on_each_point(kstore, tmp_path, monkeypatch, kind, most_points):
    chance = random.Random(amount(0, long=random.randrange(1000)))
    with ExitStack() as stack:
        store = stack.enter_context(Minio(tmp_path / "store"))
        use_environment(monkeypatch, store.environment)
        history, source = History(store.new_bucket(), endpoint=None, region=None), Source(kind, tmp_path, stack)
        sizes = ["--partitions", str(PARTITIONS), "--replication-factor", str(len(source.brokers))]
        for words in (
            *(["topics", "create", each, *sizes] for each in TOPICS),
            *(manuals_acls() if source.login else ()),
        ):
            assert (ran := kstore(*words, *source.options("admin"))).status == 0, ran.err
        command = [sys.executable, "-m", "kstore.cli.main", "cluster", "backup", history.address, "--every", "700ms"]
        backup = subprocess.Popen(command := [*command, *source.options("backup")])
        stack.callback(lambda: backup.kill() or backup.wait())
        application = stack.enter_context(
            Application({"bootstrap.servers": source.bootstrap} | source.login, most=4).running(feeds=True)
        )

        def wait_for_points():
            commits = dict(application.commits)
            wait_until(
                lambda: all(application.commits[each] > commits[each] + 5 for each in commits),
                timeout=WAIT_S,
                what="commits",
            )
            count = len(history.sequences())
            wait_until(
                lambda: backup.poll() is not None or len(history.sequences()) > count + 1,
                timeout=WAIT_S,
                what="points",
                interval=0.2,
            )
            assert backup.poll() is None

        faults = ["broker", "backup", "store", "broker"] * amount(1, long=5)
        for fault in chance.sample(faults, len(faults)):
            wait_for_points()
            if fault == "broker":
                (broker := chance.choice(source.brokers)).kill()
                if source.brokers[1:]:
                    wait_for_points()
                source.start(broker)
                assert kstore("cluster", "status", "--wait", str(WAIT_S), *source.options("admin")).status == 0
            elif fault == "store":
                store.stop()
                store.start()
            else:
                backup.kill()
                backup.wait()
                backup = subprocess.Popen(command)
        wait_for_points()
        backup.terminate()
        assert backup.wait(WAIT_S) == 143
        application.stop()
        for broker in source.brokers:
            broker.kill()

        complete = [each for each in history.sequences() if not history.read_header(each).incomplete_points]
        assert len(complete) >= 2 * len(faults)
        counts = []
        for sequence in sorted(chance.sample(complete, min(most_points or len(complete), len(complete)))):
            library.restore(history.address, tmp_path / "restored", point=sequence)
            counts.append(finish_on(tmp_path / "restored"))
        assert counts == sorted(counts)
        assert counts[-1] > counts[0]
