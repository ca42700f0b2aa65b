"""kstore neither serves nor changes the logs of a topic with tiered storage."""

import json

import pytest
from confluent_kafka import KafkaException
from kazoo.client import KazooClient

import kstore
from kstore.cluster.image import TOPIC_RESOURCE
from kstore.cluster.metadata_log.bootstrap import QuorumVoter
from kstore.cluster.metadata_log.metadata_log import MetadataLog
from kstore.cluster.topic_changes import config_records
from kstore.errors import ConfigError
from kstore.log.dirs.meta_properties import read_meta_properties
from tests.judge.home import KAFKA_4
from tests.judge.kstore import KstoreServer
from tests.judge.tools import config_command
from tests.kraft.kraft_brokers import refusal, set_topic_config
from tests.slips.cases import CLUSTERS, cases
from tests.slips.site import KRAFT
from tests.zk.zk_brokers import wait_for_leader

TIERED = {"remote.storage.enable": "true"}


def files_in(*directories):
    return {file: file.read_bytes() for each in directories for file in each.rglob("*") if file.is_file()}


def test_broker_on_its_own_and_store_refuse_the_directory_and_leave_it_unchanged(tmp_path):
    directory = tmp_path / "data"
    with kstore.LogStore.open(directory) as store:
        store.create("archive")
        store.log("archive").append(b"local")
    metadata = MetadataLog.open(str(directory), QuorumVoter(1, read_meta_properties(directory).directory_id), now_ms=0)
    written = metadata.append(config_records(TOPIC_RESOURCE, "archive", TIERED), now_ms=0)
    written.run()
    metadata.complete(written, now_ms=0)
    metadata.close(now_ms=0)
    before = files_in(directory)
    assert "topic archive has remote.storage.enable=true" in refusal(KstoreServer(directory))
    with pytest.raises(ConfigError, match=r"archive.*only a broker.*readonly=True"):
        kstore.LogStore.open(directory)
    assert files_in(directory) == before
    with kstore.LogStore.open(directory, readonly=True) as store:
        assert store.log("archive")[0].value == b"local"


def make_tiered(site, request):
    """Goes around the brokers, because they refuse the key."""
    if site.kind == KRAFT:
        words = ("--alter", "--topic", site.topic, "--add-config", "remote.storage.enable=true")
        address = request.getfixturevalue("quorum").bootstrap
        request.getfixturevalue("tools_4").run(config_command(KAFKA_4), "--bootstrap-controller", address, *words)
        return
    client = KazooClient(site.victim.overrides["zookeeper.connect"])
    client.start(30)
    client.set(f"/config/topics/{site.topic}", json.dumps({"version": 1, "config": TIERED}).encode())
    change = json.dumps({"version": 2, "entity_path": f"topics/{site.topic}"}).encode()
    client.create("/config/changes/config_change_", change, sequence=True)
    client.stop()


@cases(CLUSTERS, ["tiered"])
def test_replica_goes_offline_and_the_next_start_is_refused(site, name, request):
    site.create_topic()
    site.write(20)
    make_tiered(site, request)
    wait_for_leader(site.brokers, site.topic, -1)
    with pytest.raises(KafkaException, match=r"remote\.log\.delete\.on\.disable=true"):
        set_topic_config(site.victim, site.topic, "remote.storage.enable", "false")
    site.victim.stop()
    # With an offline partition the stop is not clean, so it leaves the journal, which the next start replays.
    before = {path: data for path, data in files_in(*site.victim.disks).items() if path.parent.name != "kstore_journal"}
    assert f"topic {site.topic} has remote.storage.enable=true" in refusal(site.victim)
    assert files_in(*site.victim.disks) == before
