"""The only broker loses its records, and starts again under the metadata that has survived."""

import re
import shutil

import pytest

from kstore.client.stores.catalog import find_topic
from kstore.client.stores.directory import DirectoryStore
from tests.cli.exports.sites import EXPORT, IMPORT, numbered, saved_files
from tests.fix_tiered import NEVER_ROLLS_BY_AGE, TIERED
from tests.judge.home import KAFKA_4
from tests.judge.java import wait_until
from tests.judge.kafka import ZooKeeper
from tests.judge.kraft import Quorum
from tests.kraft import kraft_brokers
from tests.zk import zk_brokers

pytestmark = [pytest.mark.kafka, pytest.mark.extended, pytest.mark.timeout(300)]

SHARED = {"remote.log.storage.system.enable": "true"}
LARGE = [(number, None, bytes(600_000), []) for number in range(3)]


@pytest.fixture(params=["zookeeper", "kraft"])
def server(request, stack, tmp_path):
    if request.param == "kraft":
        quorum = stack.enter_context(Quorum(KAFKA_4, tmp_path / "controllers", overrides=SHARED))
        server = kraft_brokers.kstore_member(tmp_path, 1, quorum)
    else:
        server = zk_brokers.kstore_member(tmp_path, 1, stack.enter_context(ZooKeeper(tmp_path / "zookeeper")))
    stack.callback(server.kill)
    return server


def test_export_survives_and_its_import_brings_the_application_back(server, site_at, tmp_path):
    store = DirectoryStore(str(tmp_path / "store"))
    server.overrides |= SHARED | {"rsm.config.url": store.address, "remote.log.manager.task.interval.ms": "200"}
    server.start()
    (site := site_at(server.bootstrap)).run("remote init", store.address)
    site.create("t", **TIERED | NEVER_ROLLS_BY_AGE | {"segment_bytes": 1 << 20})
    site.create("table", cleanup_policy="compact")
    site.write("table", numbered(4))
    for record in LARGE:
        site.write("t", [record])
    site.commit("g", "t", 1)
    site.commit("g", "table", 3)
    wait_until(lambda: find_topic(store, "t").manifest(0).end_offset == 2, timeout=60, what="the uploads")
    site.run(EXPORT, "--records=table")
    before = saved_files()

    server.stop()
    disk = server.partition_directory("t").parent
    formatted = re.sub(r"directory.id=.*", f"directory.id={'B' * 21}A", (disk / "meta.properties").read_text())
    shutil.rmtree(disk)
    disk.mkdir()
    (disk / "meta.properties").write_text(formatted)
    server.start()

    assert "has lost data" in site.run(EXPORT, "--records=table", status=1).err
    assert saved_files() == before
    assert "t: 1 offset lost" in site.run(IMPORT, f"--store={store.address}").out
    assert (site.read("t"), site.read("table")) == (LARGE[:2], numbered(4))
    assert (site.offsets("g", "t"), site.offsets("g", "table")) == ([1], [3])
    assert site.settings("table")["cleanup.policy"] == "compact"


def test_default_replicas_of_the_offsets_topic_need_enough_brokers(exported, server, site_at, tmp_path):
    """A broker that starts from a file has Kafka's defaults."""
    settings = server.overrides | {"log.dirs": server.log_directory, "listeners": f"PLAINTEXT://{server.bootstrap}"}
    (path := tmp_path / "server.properties").write_text("".join(f"{key}={text}\n" for key, text in settings.items()))
    server.arguments = [str(path)]
    server.start()
    assert "offsets.topic.replication.factor=3" in (site := site_at(server.bootstrap)).run(IMPORT, status=1).err
    assert not site.topics
