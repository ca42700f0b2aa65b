"""Directories of format 4 open with their share group and their queue."""

import shutil
from contextlib import closing
from pathlib import Path

import pytest

import kstore
from tests.fix_broker import Client
from tests.judge.kstore import KstoreServer
from tests.promises import content_4 as content
from tests.promises.content_4 import DEAD_LETTERS, NAME
from tests.promises.znodes import restore_znodes
from tests.server.access.requests import ask
from tests.server.shares.share_clients import REJECT, Queue, letters, wait
from tests.zk.zk_brokers import wait_for_leader

FORMAT_4 = Path(__file__).resolve().parent / "format-4"


def copy_of(name, tmp_path):
    return Path(shutil.copytree(FORMAT_4 / name, tmp_path / name))


def assert_group_goes_on(server):
    with Client(server.port) as client:
        topic_id = ask(client, "Metadata", 12, topics=[{"name": NAME}]).topics[0].topic_id
    with closing(Queue(server.port, NAME, topic_id=topic_id)) as queue:
        member = queue.member()
        assert member.take() == [(1, 1, 2)]
        assert member.leave((1, 1, REJECT)) == "NONE"
        wait(lambda: queue.offsets() == {0: (content.RECORDS, 0)}, "the dead letter")
        assert [headers["__dlq.errors.offset"] for *_, headers in letters(queue.client, DEAD_LETTERS)] == ["2", "1"]


@pytest.mark.parametrize("name", ["closed", "killed"])
def test_share_group_goes_on(name, tmp_path):
    with KstoreServer(copy_of(name, tmp_path), overrides=content.SETTINGS) as server:
        assert_group_goes_on(server)


def test_queue_goes_on(tmp_path):
    with kstore.LogStore.open(copy_of("closed", tmp_path)) as store, store.log(NAME).queue(NAME) as queue:
        assert [(job.offset, job.delivery_count) for job in list(queue)] == [(1, 2)]
        assert [(job.offset, job.is_rejected) for job in queue.failed()] == [(2, True)]


@pytest.mark.kafka
def test_share_group_goes_on_with_zookeeper(zookeeper, tmp_path):
    restore_znodes(zookeeper, FORMAT_4, "/format-4")
    settings = content.WITH_ZOOKEEPER | {"broker.id": "1", "zookeeper.connect": f"{zookeeper.connect}/format-4"}
    with KstoreServer(copy_of("member-1", tmp_path), overrides=settings) as server:
        wait_for_leader([server], NAME, 1)
        assert_group_goes_on(server)
