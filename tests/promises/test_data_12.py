"""The backups, the forwarder and the notes of format 12 keep their meaning."""

import shutil
from pathlib import Path

import pytest

import kstore
from tests.judge.kafka import ZooKeeper
from tests.judge.kstore import KstoreServer
from tests.judge.records import values_in, write
from tests.promises import content_12 as content
from tests.promises.content_12 import CENTRE, GATEWAY, KEPT, SENT, STORE, TOPIC, UNSENT
from tests.promises.znodes import restore_znodes

FORMAT_12 = Path(__file__).resolve().parent / "format-12"


@pytest.fixture
def top(tmp_path):
    return shutil.copytree(FORMAT_12, tmp_path / "format-12")


def values(path):
    with kstore.Log.open(path) as log:
        return [record.value for record in log]


@pytest.mark.parametrize(("point", "expected"), [(1, KEPT + content.REMOVED), (2, KEPT + SENT)])
def test_each_point_is_restored(top, point, expected):
    kstore.restore((top / STORE).as_uri(), top / "new", point=point)
    assert values(top / "new") == expected


def test_only_the_original_continues_its_backup(top):
    store = (top / STORE).as_uri()
    assert values(top / content.RESTORED) == KEPT + SENT
    with pytest.raises(kstore.BackupError, match="new prefix"):
        kstore.backup(top / content.RESTORED, store)
    kstore.backup(top / GATEWAY, store)
    kstore.restore(store, top / "new")
    assert values(top / "new") == KEPT + SENT + UNSENT


def test_forwarder_continues_at_its_position(top):
    next((top / GATEWAY).glob("log-0/forward-*.cursor")).unlink()  # so that only the destination knows it
    with KstoreServer(top / CENTRE, overrides=content.SMALL) as server:
        assert kstore.forward(top / GATEWAY, TOPIC, server.bootstrap, exit_at_end=True) == len(UNSENT)
        assert values_in(server.bootstrap, TOPIC, 0) == KEPT + SENT + UNSENT


def test_lost_partition_stays_offline(top):
    with kstore.LogStore.open(top / CENTRE) as store, pytest.raises(kstore.KafkaStorageError, match="--give-up"):
        store.log(content.LOST_TOPIC)


@pytest.mark.kafka
@pytest.mark.extended
def test_member_knows_its_stamp(top, tmp_path):
    with ZooKeeper(tmp_path / "zookeeper") as zookeeper:
        restore_znodes(zookeeper, top)
        older = shutil.copytree(top / content.MEMBER, top / "older")
        with KstoreServer(top / content.MEMBER, overrides=content.member_settings(zookeeper)) as server:
            write(server.bootstrap, TOPIC, SENT)
            assert values_in(server.bootstrap, TOPIC, 0) == KEPT + SENT
            server.stop()
        server = KstoreServer(older, overrides=content.member_settings(zookeeper))
        with pytest.raises(Exception, match="an older copy of the broker's data"):
            server.start()
