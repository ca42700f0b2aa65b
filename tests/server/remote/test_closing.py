"""A request deletes the late uploads of a closed archive, and nothing else (rule explicit-off)."""

import pytest

from kstore.client.stores.archive_files import ArchiveFiles
from kstore.client.stores.directory import DirectoryStore
from kstore.client.stores.initializing import initialize
from kstore.model import TopicPartition
from kstore.remote.manifest import Manifest
from kstore.remote.names import ObjectName
from kstore.server.remote.closing import MAX_LATE_OBJECTS, try_to_finish_deletion

CLOSED = Manifest("t", claim=2, is_closed=True)


@pytest.mark.parametrize(
    ("manifest", "claims", "is_finished"),
    [
        pytest.param(None, [], True, id="no archive"),
        pytest.param(CLOSED, [1] * MAX_LATE_OBJECTS, True, id="late uploads"),
        pytest.param(CLOSED, [1] * (MAX_LATE_OBJECTS + 1), False, id="left to the leader"),
        pytest.param(CLOSED, [1, 3], False, id="reopened after the manifest was read"),
        pytest.param(Manifest("t", claim=2), [1], False, id="open"),
        pytest.param(None, [1], False, id="lost manifest"),
    ],
)
def test_objects_are_deleted_only_if_that_finishes_the_deletion(tmp_path, manifest, claims, is_finished):
    initialize(store := DirectoryStore(str(tmp_path)), "cluster")
    files = ArchiveFiles(store, "cluster", TopicPartition("t", 0), b"1" * 16)
    if manifest is not None:
        files.swap(manifest, None)
    for end_offset, claim in enumerate(claims, 1):
        store.write(files.key_of(ObjectName(end_offset, claim, 0)), b"records")
    assert try_to_finish_deletion(files) == is_finished
    assert len(list(files.list_objects())) == (0 if is_finished else len(claims))


def test_closing_keeps_the_epoch_of_a_later_leader(tiered):
    manifest, version = tiered.create().fill(6).settle().files.read_manifest()
    tiered.files.swap(manifest._replace(leader_epoch=9), version)
    assert tiered.alter(remote_storage_enable="false", remote_log_delete_on_disable="true") is None
    assert (tiered.settle().manifest.is_closed, tiered.manifest.leader_epoch) == (True, 9)
