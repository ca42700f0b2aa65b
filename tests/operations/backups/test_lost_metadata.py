"""A source whose metadata log has lost its end must not replace the backup that still has it."""

import os

import pytest

import kstore
from tests.embedded.logs import damage_in


def test_lost_end_of_the_metadata_log_fails_the_backup_and_the_check(tmp_path):
    source, segment = tmp_path / "source", "__cluster_metadata-0/00000000000000000000.log"
    with kstore.LogStore.open(source) as store:
        store.create("users")
        size = (source / segment).stat().st_size
        store.configure("users", retention_ms=999_999_999)
    kstore.backup(source, tmp_path / "backup")
    saved = (tmp_path / "backup" / segment).read_bytes()
    os.truncate(source / segment, size)
    for target in (tmp_path / "backup", (tmp_path / "points").as_uri()):
        with pytest.raises(kstore.BackupError, match="has lost offsets"):
            kstore.backup(source, target)
    assert (tmp_path / "backup" / segment).read_bytes() == saved
    assert any("has lost offsets" in finding.message for finding in damage_in(source))
