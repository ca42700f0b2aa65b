"""Directories of format 3 open with their groups, quotas and cursors, also under KRaft controllers."""

import shutil
from pathlib import Path

import pytest
from confluent_kafka import ConsumerGroupType
from confluent_kafka.admin import AdminClient

import kstore
from kstore.cli.main import main
from tests.judge.kstore import KstoreServer
from tests.kraft.kraft_brokers import kstore_member
from tests.promises import content_3 as content
from tests.promises.content_3 import GROUP, TOPIC, VALUES
from tests.promises.test_data import committed
from tests.zk.zk_brokers import consumed, wait_for_isr, wait_for_leader

FORMAT_3 = Path(__file__).resolve().parent / "format-3"


def copy_of(name, tmp_path):
    return Path(shutil.copytree(FORMAT_3 / name, tmp_path / name))


def assert_serves_everything(server, capsys):
    assert list(consumed([server], TOPIC, len(VALUES)).values()) == VALUES
    assert committed(server.bootstrap, GROUP, TOPIC) == content.GROUP_OFFSET
    admin = AdminClient({"bootstrap.servers": server.bootstrap})
    group = admin.describe_consumer_groups([GROUP])[GROUP].result(30)
    assert (group.type, len(group.members)) == (ConsumerGroupType.CONSUMER, 1)
    assert main(["quotas", "list", "--json", "-b", server.bootstrap]) == 0
    listed = capsys.readouterr().out
    assert content.CLIENT_ID in listed
    assert str(content.PRODUCER_BYTE_RATE) in listed


@pytest.mark.parametrize("name", ["closed", "killed"])
def test_broker_serves_group_and_quota(name, tmp_path, capsys):
    with KstoreServer(copy_of(name, tmp_path), overrides=content.SETTINGS) as server:
        assert_serves_everything(server, capsys)


def test_cursor_goes_on_at_its_place(tmp_path):
    with kstore.LogStore.open(copy_of("closed", tmp_path)) as store:
        found = [record.value for record in store.log(TOPIC).cursor(content.CURSOR).read()]
    assert found == VALUES[content.CURSOR_OFFSET :]


@pytest.mark.extended
@pytest.mark.kafka
def test_brokers_under_controllers_serve_everything_and_stay_eligible(tmp_path, capsys):
    copy_of("101", tmp_path)
    with content.quorum_in(tmp_path) as quorum:
        first, second = (kstore_member(tmp_path, number, quorum, content.IN_CLUSTER) for number in (1, 2))
        first.log_directory, second.log_directory = copy_of("member-1", tmp_path), copy_of("member-2", tmp_path)
        with second:
            wait_for_leader([second], TOPIC, 2)
            with first:
                wait_for_isr([first], TOPIC, {1, 2})
                assert_serves_everything(first, capsys)
