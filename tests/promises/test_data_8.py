"""The library reads the archives of format 8, and brokers serve, continue and restore them."""

import shutil
from pathlib import Path

import pytest

import kstore
from tests.judge.home import REPOSITORY
from tests.judge.kstore import KstoreServer
from tests.judge.records import values_in, write
from tests.promises import content_8 as content
from tests.promises.content_8 import ARCHIVED, BACKUP, LOGS, ORDERS, READINGS, STORE, TAIL, address_of, broker_settings
from tests.promises.surface import run
from tests.promises.writing import wait_for
from tests.promises.znodes import restore_znodes

FORMAT_8 = Path(__file__).resolve().parent / "format-8"


@pytest.fixture(params=["closed", "killed"])
def directory(request, tmp_path):
    return shutil.copytree(FORMAT_8 / request.param, tmp_path / "copy")


def command(*arguments):
    return run(REPOSITORY, "-m", "kstore.cli.main", *arguments)


def archived_values(directory, topic, isolation="read_committed"):
    with kstore.LogStore.open(address_of(directory), readonly=True) as archive:
        return [record.value for record in archive.log(topic, 0).read(isolation=isolation)]


def assert_continues_archive(server, directory):
    expected = [*ARCHIVED, TAIL, b"new"]
    write(server.bootstrap, ORDERS, [b"new"])
    assert values_in(server.bootstrap, ORDERS, offset=1) == expected
    command("topics", "alter", ORDERS, "-c", "segment.ms=1", "-b", server.bootstrap)
    wait_for(lambda: archived_values(directory, ORDERS) == expected, "the tail is uploaded")


def test_library_reads_the_archives(directory):
    assert archived_values(directory, ORDERS) == ARCHIVED
    assert content.ABORTED in archived_values(directory, ORDERS, "read_uncommitted")
    for topic in (content.DELETED, content.RESTORED, content.UNMARKED):
        assert archived_values(directory, topic) == READINGS


def test_log_directory_holds_only_the_tail(directory):
    with kstore.LogStore.open(directory / LOGS, readonly=True) as store:
        assert [record.value for record in store.log(ORDERS)] == [TAIL]


def test_broker_serves_and_continues_its_archives(directory):
    with KstoreServer(directory / LOGS, overrides=broker_settings(directory)) as server:
        assert_continues_archive(server, directory)
        assert values_in(server.bootstrap, content.RESTORED) == READINGS


def test_broker_completes_the_deletions(directory):
    def archived_topics():
        return {each.stem for each in directory.glob(f"{STORE}/*/*.*") if each.is_dir()}

    remaining = archived_topics() - {content.DELETED, content.UNMARKED}
    assert remaining == {ORDERS, content.RESTORED, content.TURNED_OFF}
    with KstoreServer(directory / LOGS, overrides=broker_settings(directory) | {"rsm.config.delete.delay.ms": "0"}):
        wait_for(lambda: archived_topics() == remaining, "both archives are deleted")


def test_backup_adopts_the_archives(directory):
    settings = broker_settings(directory)
    overrides = [f"--override={key}={value}" for key, value in settings.items()]
    command("remote", "adopt", "--data-dir", str(directory / BACKUP), *overrides)
    with KstoreServer(directory / BACKUP, overrides=settings) as server:
        assert_continues_archive(server, directory)


def test_new_broker_restores_a_topic(directory):
    with KstoreServer(directory / "new", overrides=broker_settings(directory)) as server:
        command("remote", "init", address_of(directory), "-b", server.bootstrap)
        command("remote", "restore", address_of(directory), ORDERS, "-b", server.bootstrap)
        assert values_in(server.bootstrap, ORDERS, offset=1) == ARCHIVED


@pytest.mark.kafka
def test_broker_continues_its_archive_with_zookeeper(zookeeper, tmp_path):
    restore_znodes(zookeeper, FORMAT_8, "/format-8")
    member = shutil.copytree(FORMAT_8 / "member-1", tmp_path / "member-1")
    cluster = {"broker.id": "1", "zookeeper.connect": f"{zookeeper.connect}/format-8"}
    with KstoreServer(member / LOGS, overrides=broker_settings(member) | cluster) as server:
        assert_continues_archive(server, member)
