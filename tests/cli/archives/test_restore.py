import os
import shutil
from contextlib import ExitStack
from itertools import count

import pytest

from kstore import LogStore
from kstore._native.batches.batch import iter_batches
from kstore.cli.archives import copying, restore
from kstore.client.stores.catalog import find_topic
from kstore.client.stores.directory import DirectoryStore
from kstore.errors import MessageTooLargeError
from kstore.model import uuid_to_text
from kstore.protocol.messages.offset_for_leader_epoch import OffsetForLeaderEpochRequest
from kstore.testing import EphemeralCluster
from tests.embedded.archives.histories import manifest_file, write_transactions
from tests.fix_broker import batch
from tests.judge.home import KAFKA_4
from tests.judge.java import wait_until
from tests.judge.kraft import Quorum
from tests.kraft.kraft_brokers import kstore_member, running


def replace_cluster(tiered, remote):
    tiered.directory = tiered.directory.with_name("new")
    tiered.start()
    remote("init")


def source_files(tiered):
    return {path: path.read_bytes() for path in manifest_file(tiered).parent.iterdir()}


def described(kstore, tiered, topic):
    return kstore("topics", "describe", topic, "--json", "-b", f"127.0.0.1:{tiered.broker.port}").rows[0]


def test_new_cluster_gets_the_offsets_and_settings(tiered, remote, kstore):
    tiered.create(3, max_message_bytes="800").fill(23).fill(6, 1).settle().delete_records(3)
    settings, files = described(kstore, tiered.settle(), "t")["configs"], source_files(tiered)
    replace_cluster(tiered, remote)
    assert "3 partitions" in remote("restore", "t").out
    assert described(kstore, tiered, "t")["configs"].items() >= settings.items()
    assert tiered.fill(6).settle().read(3) == list(range(3, 26))
    assert tiered.read(partition=1) == list(range(5))
    assert "already restored" in remote("restore", "t").out
    ambiguous = remote("restore", "t", "--as", "u", status=1).err
    assert ambiguous.count(f"restored copy of t.{uuid_to_text(tiered.topic_id)})") == 1
    remote("restore", f"t.{uuid_to_text(tiered.topic_id)}", "--as", "u", "-c", "segment.bytes=1MiB")
    assert described(kstore, tiered, "u")["configs"]["segment.bytes"] == "1048576"
    assert tiered.delete_records(26) == (0, 26)
    assert source_files(tiered.settle()) == files


def test_epochs_begin_again_even_after_a_rebuild(tiered, remote):
    tiered.create()
    for _ in range(3):
        tiered.fill(7).settle().broker.stop()
        (tiered.directory / ".kafka_cleanshutdown").unlink()
        tiered.start().settle()
    assert len(tiered.manifest.epochs) == 3
    replace_cluster(tiered, remote)
    remote("restore", "t")
    new_id = uuid_to_text(tiered.look(lambda partition: partition.log.topic_id))
    tiered.files = find_topic(tiered.store.inner, new_id).files(0)
    kind = OffsetForLeaderEpochRequest
    asked = [kind.OffsetForLeaderTopic(topic="t", partitions=[kind.OffsetForLeaderPartition(leader_epoch=0)])]
    for _ in range(2):
        batches = [each for offset in range(20) for each in iter_batches(bytes(tiered.fetch(offset).records))]
        assert {each.partition_leader_epoch for each in batches} == {0}
        assert tiered.client.ask(kind(replica_id=-1, topics=asked), 4).topics[0].partitions[0].end_offset == 20
        tiered.broker.stop()
        (tiered.directory / ".kafka_cleanshutdown").unlink()
        manifest_file(tiered).unlink()
        remote("rebuild", f"t.{new_id}")
        assert tiered.start().settle().manifest.epochs == ((0, 0),)


@pytest.mark.extended
def test_interruption_after_any_change_is_continued_and_producers_wait(tiered, remote, monkeypatch):
    tiered.create(2).fill(6).fill(6, 1).settle()
    left = 0

    def interrupting(function):
        def call(first, *arguments, **options):
            nonlocal left
            result = function(first, *arguments, **options)
            if first is not tiered.store.inner and (left := left - 1) == 0:
                raise KeyboardInterrupt
            return result

        return call

    for owner, name in [
        (restore, "create_topic"),
        (restore, "alter_topics"),
        (DirectoryStore, "copy"),
        (DirectoryStore, "swap"),
    ]:
        monkeypatch.setattr(owner, name, interrupting(getattr(owner, name)))
    for changes in count(2):
        left, name = changes, f"copy-{changes}"
        remote("restore", "t", "--as", name, status=130)
        if changes % 2:
            tiered.start()
        code = tiered.settle().client.produce(name, batch(b"early")).error_code
        if "already restored" in remote("restore", "t", "--as", name).out:
            break
        assert code == MessageTooLargeError.code
        assert tiered.client.produce(name, batch(b"new")).base_offset == 5
        assert len(list(LogStore.open(tiered.store.address, readonly=True).log(name, 1))) == 5
    assert changes == 9


def test_deleted_topic_is_restored_but_an_existing_one_is_not_touched(tiered, remote, kstore):
    tiered.create().fill(13).settle().client.create_topic("plain")
    for name in ("t", "plain"):
        assert f"{name} already exists" in remote("restore", "t", "--as", name, status=1).err
    kstore("topics", "delete", "t", "-b", f"127.0.0.1:{tiered.broker.port}")
    wait_until(lambda: "deleted" in remote("list").out, timeout=60, what="the mark")
    remote("restore", "t")
    assert tiered.read() == list(range(10))


def interrupt_at(owner, name, remote, *options):
    def interrupt(*_arguments):
        raise KeyboardInterrupt

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(owner, name, interrupt)
        remote("restore", "t", *options, status=130)


def test_partial_copy_is_neither_rebuilt_nor_a_source_and_keeps_its_settings(tiered, remote, kstore):
    replace_cluster(tiered.create().fill(13).settle(), remote)
    interrupt_at(copying, "restored", remote, "-c", "retention.bytes=77777")
    (row,) = (each for each in remote("list", "--json").rows if each["state"] == "unfinished")
    assert "unfinished copy of t." in remote("list", "t", status=1).err
    assert "partial copy" in remote("rebuild", f"t.{row['topic_id']}", status=1).err
    remote("restore", "t", "--as", "u")
    remote("restore", "t")
    assert described(kstore, tiered, "t")["configs"]["retention.bytes"] == "77777"
    assert tiered.read() == list(range(10))


def test_root_does_not_copy_into_the_directory_of_another_user(tiered, remote, monkeypatch):
    folder = manifest_file(tiered.create().fill(6).settle()).parents[2]
    os.chown(folder, owner := os.geteuid() or 1234, -1)
    monkeypatch.setattr(os, "geteuid", lambda: 0)
    assert f"belongs to user {owner}" in remote("restore", "t", "--as", "u", status=1).err
    assert not list(folder.glob("u.*"))


def test_whole_copy_is_finished_without_its_source(tiered, remote):
    replace_cluster(tiered.create().fill(13).settle(), remote)
    interrupt_at(restore, "alter_topics", remote)
    shutil.rmtree(manifest_file(tiered).parents[1])
    remote("restore", "t")
    assert "already restored" in remote("restore", "t").out
    assert tiered.fill(1).read() == list(range(11))


def test_records_that_the_source_deletes_meanwhile_are_left_out(tiered, remote, monkeypatch):
    def delete(*_arguments):
        tiered.delete_records(5)
        wait_until(lambda: len(tiered.settle().objects) == 1, timeout=60, what="the deletion")

    tiered.create().fill(13).settle()
    monkeypatch.setattr(restore, "_warn_of_missing_records", delete)
    assert "below offset 5 were deleted" in remote("restore", "t", "--as", "u").err
    assert [record.offset for record in LogStore.open(tiered.store.address, readonly=True).log("u")] == [5, 6, 7, 8, 9]


def test_saved_manifest_is_restored(tiered, remote):
    saved = tiered.create().fill(8).settle().files.save(tiered.manifest)
    tiered.fill(10).settle()
    replace_cluster(tiered, remote)
    assert "is not a saved manifest" in remote("restore", "t", "--manifest", "0/manifest", status=2).err
    remote("restore", "t", "--manifest", saved)
    assert tiered.read() == list(range(5))
    assert "already exists" in remote("restore", "t", status=1).err


def test_missing_object_stops_the_restore_until_it_is_given_up(tiered, remote):
    tiered.create().fill(18).settle().objects[1].unlink()
    assert "is missing; run `kstore remote rebuild`" in remote("restore", "t", "--as", "u", status=1).err
    remote("rebuild", "t", "--give-up")
    remote("restore", "t", "--as", "u")
    assert len(list(LogStore.open(tiered.store.address, readonly=True).log("u"))) == 10


def test_wrong_cluster_or_setting_is_refused_before_any_change(tiered, remote, monkeypatch, tmp_path):
    tiered.create().fill(6).settle()
    replace_cluster(tiered, remote)
    assert "compact" in remote("restore", "t", "-c", "cleanup.policy=compact", status=1).err
    monkeypatch.undo()
    for overrides in (tiered.overrides | {"rsm.config.url": (tmp_path / "other").as_uri()}, {}):
        tiered.overrides = overrides
        tiered.start()
        assert f"rsm.config.url={tiered.store.address}" in remote("restore", "t", status=1).err
    assert not tiered.broker.call(lambda app: app.context.topics.image.topics)


@pytest.mark.parametrize("kind", ["zookeeper", pytest.param("kraft", marks=[pytest.mark.kafka, pytest.mark.extended])])
def test_cluster_restores_all_replicas_without_the_aborted_records(tiered, kstore, tmp_path, kind):
    committed, address = write_transactions(tiered), tiered.store.address
    tiered.broker.stop()
    with ExitStack() as stack:
        if kind == "kraft":
            enabled = {"remote.log.storage.system.enable": "true"}
            quorum = stack.enter_context(Quorum(KAFKA_4, tmp_path / "controllers", overrides=enabled))
            members = [kstore_member(tmp_path, each, quorum, tiered.overrides) for each in (1, 2)]
            connection = "-b", stack.enter_context(running(*members))[0].bootstrap
        else:
            connection = "-b", stack.enter_context(EphemeralCluster(2, config=tiered.overrides)).bootstrap_servers
        assert kstore("remote", "init", address, *connection).status == 0
        ran = kstore("remote", "restore", address, "t", "-r", 2, "-c", "segment.bytes=1MiB", *connection)
        assert (ran.status, ran.err) == (0, "")
        ran = kstore("consume", "t", "--from-beginning", "-e", "--json", *connection)
        assert [row["offset"] for row in ran.rows] == committed, ran
