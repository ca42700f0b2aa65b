"""The command that an alarm names ends that alarm."""

import re
import shutil

import pytest

from kstore import LogStore, backup
from kstore.client.stores.archive_files import ArchiveFiles
from kstore.errors import KafkaStorageError
from kstore.log.file_table import TIERED_FILE
from kstore.server.remote import claiming
from tests.embedded.archives.histories import manifest_file
from tests.judge.java import wait_until

METADATA = "__cluster_metadata-0"
OFF = {"remote_storage_enable": "false", "remote_log_delete_on_disable": "true"}


@pytest.fixture
def follow(tiered, kstore, monkeypatch):
    """Runs the command with this verb from the alarm."""
    monkeypatch.setattr(claiming, "HOLD_S", 0)

    def run(verb, status=0):
        (alarm,) = tiered.settle().alarms.values()
        (command,) = re.findall(rf"`kstore (\w+ {verb} [^`]+)`", alarm)
        ran = kstore(*command.split(), "-b", f"127.0.0.1:{tiered.broker.port}")
        assert ran.status == status, ran
        tiered.settle()

    return run


def restore_older_metadata(tiered, settings):
    tiered.create(**settings).settle()
    backup(tiered.directory, older := tiered.directory.parent / "older")
    assert tiered.alter(remote_storage_enable="true", retention_ms="-1") is None
    assert tiered.fill(23).settle().local_start == 20
    tiered.broker.stop()
    shutil.rmtree(tiered.directory / METADATA)
    shutil.copytree(older / METADATA, tiered.directory / METADATA)


@pytest.mark.parametrize("settings", [OFF, {"remote_storage_enable": "false"}], ids=["off", "neither"])
def test_tiering_is_turned_on_again_with_the_retention_of_the_archive(tiered, follow, settings):
    restore_older_metadata(tiered, settings | {"retention_ms": "1000"})
    tiered.start()
    follow("alter")
    assert (tiered.read(), tiered.alarms) == (list(range(23)), {})


@pytest.mark.parametrize("is_lost", [False, True])
def test_close_confirms_an_off_that_the_leader_has_not_seen(tiered, follow, is_lost):
    restore_older_metadata(tiered, OFF)
    if is_lost:
        shutil.rmtree(manifest_file(tiered).parent)
    assert tiered.start().settle().fetch(0).error_code == KafkaStorageError.code
    follow("close")
    assert (tiered.list_offset(-2), tiered.objects) == ((0, 20), [])
    assert not (tiered.directory / "t-0" / TIERED_FILE).exists()


def test_close_refuses_an_archive_unless_tiering_is_turned_off(tiered, remote, follow):
    restore_older_metadata(tiered, {"remote_storage_enable": "false"})
    tiered.start()
    assert "is not turned off" in remote("close", "t", status=1).err
    follow("alter")
    assert "is not turned off" in remote("close", "t", status=1).err
    assert "no topic 'u'" in remote("close", "u", status=1).err


def test_tail_with_older_settings_is_offline_without_a_store(tiered):
    restore_older_metadata(tiered, {"remote_storage_enable": "false"})
    with LogStore.open(tiered.directory) as store, pytest.raises(KafkaStorageError, match=r"rsm\.config\.url"):
        store.log("t")
    with_store, tiered.overrides = tiered.overrides, {}
    assert tiered.start().fetch(0).error_code == KafkaStorageError.code
    tiered.overrides = with_store
    assert tiered.start().read() == list(range(23))


def test_given_up_archive_returns_with_its_objects_and_can_then_be_deleted(tiered, remote, monkeypatch):
    def interrupt(*_arguments):
        raise KeyboardInterrupt

    tiered.create().settle().start().settle().start().settle().fill(23).settle().broker.stop()
    lost = {path: path.read_bytes() for path in tiered.objects}
    shutil.rmtree(tiered.directory.parent / "store")
    tiered.start()
    with monkeypatch.context() as patch:
        patch.setattr(ArchiveFiles, "swap", interrupt)
        remote("init", "--force", status=130)
    assert "below 20 were given up" in remote("init", "--force").out
    tiered.settle()
    assert (tiered.fetch(0).error_code, tiered.alarms) == (0, {})
    assert "given up" not in remote("init", "--force").out
    for path, content in lost.items():
        path.write_bytes(content)
    remote("rebuild", "t")
    assert tiered.start().settle().read() == list(range(23))
    assert (tiered.delete_records(20), tiered.settle().objects) == ((0, 20), [])


def test_rebuild_during_a_copy_allows_no_deletion_of_late_objects(tiered, remote):
    first = tiered.create().fill(23).settle().objects[0]
    tiered.broker.stop()
    late = first.rename(tiered.directory.parent / "late")
    manifest_file(tiered).unlink()
    remote("rebuild", "t")
    late.rename(first)
    tiered.start().settle()
    remote("rebuild", "t")
    assert tiered.read() == list(range(23))


def test_rebuild_replaces_a_closed_manifest_that_was_put_back(tiered, remote):
    assert tiered.create().settle().alter(**OFF) is None
    closed = manifest_file(tiered.settle()).read_bytes()
    assert tiered.alter(remote_storage_enable="true") is None
    tiered.fill(23).settle().broker.stop()
    manifest_file(tiered).write_bytes(closed)
    assert "kstore remote rebuild" in tiered.start().settle().alarms["DAMAGE"]
    remote("rebuild", "t")
    assert tiered.settle().read() == list(range(23))


def test_epoch_of_a_clone_is_reset_only_on_request(tiered, remote):
    own = tiered.create().fill(13).settle().manifest
    tiered.broker.stop()
    tiered.files.swap(own._replace(leader_epoch=60_000_000), tiered.files.read_version())
    assert "is unchanged" in remote("rebuild", "t").out
    assert "restart the leader" in remote("rebuild", "t", "--reset-epoch").out
    assert tiered.manifest._replace(write_id=own.write_id) == own


def test_mistaken_retention_can_be_corrected_after_restarts(tiered):
    assert tiered.create().fill(23).settle().alter(retention_ms="1000") is None
    for end_offset in (25, 30):
        tiered.start().read()
        tiered.fill(5)
        wait_until(lambda end=end_offset: tiered.local_start == end, timeout=60, what="the release")
    assert tiered.alter(retention_ms="-1") is None
    assert tiered.settle().read() == list(range(33))


def test_known_store_gives_up_only_the_named_topic(tiered, remote, follow):
    shutil.rmtree(manifest_file(tiered.create().fill(23).settle()).parent)
    tiered.start()
    assert "given up" not in remote("init", "--force").out
    assert "needs --force" in remote("init", "--topic", "t", status=2).err
    assert "no tiered topic u" in remote("init", "--force", "--topic", "u", status=1).err
    follow("init")
    assert (tiered.fetch(0).error_code, tiered.alarms) == (0, {})


def test_correcting_restored_settings_key_by_key_deletes_nothing(tiered, follow):
    restore_older_metadata(tiered, {"remote_storage_enable": "false"})
    assert tiered.start().settle().alter(remote_log_delete_on_disable="true") is None
    assert list(tiered.settle().alarms) == ["WAITING"]
    follow("alter")
    assert tiered.read() == list(range(23))


def test_retention_that_comes_with_the_switch_is_delayed_too(tiered):
    tiered.create(remote_storage_enable="false").fill(23)
    assert tiered.alter(remote_storage_enable="true", retention_ms="365") is None
    wait_until(lambda: tiered.local_start >= 20, timeout=60, what="the release")
    assert tiered.read() == list(range(23))
