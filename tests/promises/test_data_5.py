"""Shared logs, delayed and failed jobs, backups and compacted logs of format 5 open and go on."""

import shutil
from pathlib import Path

import pytest

import kstore
from tests.judge.kstore import KstoreServer
from tests.promises.content_5 import BACKUP_OF_JOBS, CHANGES, CURSOR, ERROR, JOBS, NOT_BEFORE_MS, USERS
from tests.promises.znodes import restore_znodes
from tests.zk.zk_brokers import wait_for_leader

FORMAT_5 = Path(__file__).resolve().parent / "format-5"


@pytest.fixture(params=["closed", "killed"])
def directory(request, tmp_path):
    return shutil.copytree(FORMAT_5 / request.param, tmp_path / "logs")


@pytest.mark.parametrize("shared", [True, False])
@pytest.mark.parametrize("name", [JOBS, BACKUP_OF_JOBS])
def test_queue_goes_on(directory, name, shared):
    with kstore.Log.open(directory / name, shared=shared) as log, log.queue(JOBS) as queue:
        log.append("new")
        assert [record.value for record in log] == [b"accepted", b"rejected", b"delayed", b"waiting", b"new"]
        assert [job.offset for job in list(queue)] == [3, 4]
        assert [(job.offset, job.error) for job in queue.failed()] == [(1, ERROR)]
        assert [(job.offset, job.not_before_ms) for job in queue.delayed()] == [(2, NOT_BEFORE_MS)]


def test_cursor_reports_the_removed_tombstone(directory):
    with kstore.Log.open(directory / USERS, cleanup_policy="compact") as log:
        assert dict(log.table().items()) == {b"bob": b"admin"}
        with pytest.raises(kstore.CursorError, match="has missed tombstones"):
            list(cursor := log.cursor(CURSOR))
        cursor.reset(cursor.offset)
        assert [record.offset for record in cursor] == [3]


@pytest.mark.kafka
@pytest.mark.parametrize("name", ["format-5", "format-6", "format-7"])
def test_compacted_replica_keeps_its_records_with_zookeeper(zookeeper, tmp_path, name):
    restore_znodes(zookeeper, FORMAT_5.with_name(name), f"/{name}")
    member = shutil.copytree(FORMAT_5.with_name(name) / "member-1", tmp_path / "member-1")
    with KstoreServer(
        member, overrides={"broker.id": "1", "zookeeper.connect": f"{zookeeper.connect}/{name}"}
    ) as server:
        wait_for_leader([server], USERS, 1)
        server.stop()
    with kstore.LogStore.open(member, readonly=True) as store:
        # The data gets older with every run, so the broker may have compacted it.
        assert store.log(USERS).end_offset == len(CHANGES)
        assert dict(store.log(USERS).table().items()) == {b"bob": b"admin"}
