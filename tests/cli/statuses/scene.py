"""What the commands of the table work on. Each part is created when a row first uses it."""

import shutil
from contextlib import ExitStack, closing
from functools import cached_property
from pathlib import Path

import pytest
from kazoo.client import KazooClient

from kstore import Log, LogStore, backup
from kstore.cluster.zk import znodes
from kstore.log.file_table import ADOPT_FILE
from kstore.testing import EphemeralBroker, EphemeralCluster
from tests.chaos.cluster import eventually
from tests.cli.run import Kstore, commit
from tests.fix_broker import Client
from tests.judge.certificates import Authority
from tests.judge.secure_zookeeper import TlsZooKeeper
from tests.judge.tiered_kafka import kstore_settings
from tests.server.transactions.test_transactions import TransactionalProducer
from tests.zk.test_identity import tls_options
from tests.zk.zk_brokers import create_topic

# More than a pipe and Python's buffer hold together.
LINES = [f"{number:099}" for number in range(1000)]
AUTHORIZER = {
    "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
    "allow.everyone.if.no.acl.found": "true",
}


class Scene(ExitStack):
    """Relative paths lie in the test's directory."""

    def __init__(self, request: pytest.FixtureRequest, kstore: Kstore) -> None:
        super().__init__()
        self._request, self.kstore = request, kstore
        self.config = dict(AUTHORIZER)
        self.size = 1

    def __getitem__(self, name):
        """For `str.format_map`."""
        return getattr(self, name)

    # --- running brokers ---

    @cached_property
    def brokers(self):
        """They have the topic `orders`. In a cluster, broker 1 holds both of its partitions."""
        if self.size == 1:
            brokers = self.enter_context(closing(EphemeralBroker(config=self.config)))
            brokers.fill("orders", LINES)
        else:
            brokers = self.enter_context(closing(EphemeralCluster(self.size)))
            brokers.bootstrap = brokers.brokers[1]
            create_topic([brokers], "orders", [[1], [1]])
        return brokers

    @property
    def broker(self):
        return self.brokers.bootstrap_servers

    def run(self, line):
        """Prepares or checks something with a command that has to succeed."""
        ran = self.kstore(*line.format_map(self).split())
        assert ran.status == 0, ran
        return ran

    def shows(self, line):
        return self.run(f"{line} -b {{broker}}").out

    def replicas(self):
        (topic,) = self.run("topics describe orders --json -b {broker}").rows
        return sorted(each for partition in topic["partitions"] for each in partition["replicas"])

    def with_cluster(self):
        self.size = 2

    def with_other_leader(self):
        self.size = 2
        create_topic([self.brokers], "pair", [[1, 2]])
        self.brokers.faults.stop_broker(1)
        self.brokers.faults.start_broker(1)

    def with_group(self):
        commit(self.broker, "billing", "orders", {0: 5})

    def with_transaction(self):
        self.with_client(lambda producer: producer.add(0))

    def with_client(self, act):
        self.brokers.create_topic("__transaction_state", partitions=1, cleanup_policy="compact")
        with Client(self.brokers.port) as client:
            act(eventually(lambda: TransactionalProducer(client), wanted=bool))

    # --- archives ---

    @property
    def store(self):
        return Path("store").absolute().as_uri()

    def with_store(self):
        self.config |= kstore_settings(Path("store").absolute())

    def with_archive(self):
        self.with_store()
        self.run("remote init {store} -b {broker}")
        self.brokers.create_topic("old", remote_storage_enable=True)
        self.brokers.fill("old", LINES)
        self.brokers.archive("old")

    @property
    def manifest(self):
        return next(Path("store").glob("*/old.*/0/manifest"))

    def with_lost_manifest(self):
        self.with_archive()
        self.brokers.faults.stop_broker()
        self.manifest.unlink()

    def with_tiering_turned_off(self):
        """The archive returns, as if the leader had missed the change."""
        self.with_archive()
        shutil.copytree("store", "earlier")
        self.shows("topics alter old -c remote.storage.enable=false -c remote.log.delete.on.disable=true")
        eventually(self.objects, wanted=lambda found: not found)
        shutil.copytree("earlier", "store", dirs_exist_ok=True)

    def objects(self):
        return [each for each in Path("store").glob("*/old.*/0/*") if each.is_file() and each.name[0].isdigit()]

    def with_restored_backup(self):
        tiered = self._request.getfixturevalue("tiered").create().fill(13).settle()
        backup(tiered.directory, "restored")
        tiered.broker.stop()
        assert Path("restored", ADOPT_FILE).exists()
        write_properties(tiered.overrides | {"log.dirs": "restored", "node.id": "1"})

    # --- directories ---

    @cached_property
    def data(self):
        """A log with the queue `mailer`, whose job 0 has failed, and with the cursor `uplink` at offset 1."""
        with Log.open("data") as log:
            for line in LINES:
                log.append(line)
            with log.queue("mailer") as queue:
                queue.take().reject("no such user")
            log.cursor("uplink").reset(1)
        return "data"

    @property
    def segment(self):
        return next(Path(self.data).glob("log-0/*.log"))

    def damage(self, path=None):
        """Zeros replace the middle of the file, so that it breaks off although the records after it are known."""
        path = path or self.segment
        with path.open("r+b") as file:
            file.seek(path.stat().st_size // 2)
            file.write(bytes(300))

    def with_point(self):
        backup(self.data, self.store)

    def with_damage_and_backup(self):
        backup(self.data, "backup")
        self.damage()

    def values_in(self, directory):
        if not Path(directory, "log-0").exists():
            return []
        with LogStore.open(directory, readonly=True) as store:
            return [record.value.decode() for record in store.log("log")]

    def jobs(self):
        (row,) = self.run("log queues data --json").rows
        return row["waiting"], row["failed"]

    def with_snapshot(self):
        """The directory of broker 2 contains a compacted log that broker 1 leads."""
        self.size = 2
        create_topic([self.brokers], "table", [[1, 2]], cleanup_policy="compact")
        self.brokers.faults.stop_broker(2)
        shutil.copytree(self.brokers._nodes.get(2).path, "snapshot")
        write_properties({"broker.id": "2", "log.dirs": "snapshot", "zookeeper.connect": "127.0.0.1:1"})

    # --- ZooKeeper ---

    def with_standalone_broker(self):
        with LogStore.open("data") as store:
            store.create("orders")
        connect = self._request.getfixturevalue("empty_zookeeper").connect
        write_properties({"log.dirs": "data", "zookeeper.connect": connect})

    def with_stopped_cluster(self):
        """Its znodes are open, but `server.properties` asks for closed ones."""
        authority = Authority(Path().absolute())
        server = self.enter_context(TlsZooKeeper(Path("zookeeper").absolute(), authority))
        keys = tls_options(authority.sign("broker"), authority.trust)
        keys |= {"broker.id": "1", "zookeeper.connect": server.connect, "controlled.shutdown.enable": "false"}
        broker = self._request.getfixturevalue("start_broker")(overrides=keys)
        broker.connect().create_topic("orders")
        broker.stop()
        write_properties(keys | {"log.dirs": "data", "zookeeper.set.acl": "true"})
        self.zookeeper = KazooClient(server.plain)
        self.zookeeper.start(30)
        self.callback(self.zookeeper.close)
        self.callback(self.zookeeper.stop)

    def partition_state(self):
        return self.zookeeper.get(f"{znodes.TOPICS}/orders/partitions/0/state")[1]


def write_properties(keys):
    Path("server.properties").write_text("".join(f"{key}={value}\n" for key, value in keys.items()))
