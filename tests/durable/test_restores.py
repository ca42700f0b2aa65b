"""The restores of docs/failures/restore.md, for a broker with `--durable` whose journal has entries."""

import logging
import os
import shutil

import pytest

import kstore
from tests.durable.crashed import FIRST, VALUES, copy_running, durable_broker, leftovers, produce

METADATA_LOG = "__cluster_metadata-0"
BACKED_UP = VALUES[:3]


@pytest.fixture
def machine(tmp_path):
    """After its `backup`, the broker got more records and the topic `newer`. Then `data` lost power."""
    with durable_broker(tmp_path / "running") as broker:
        broker.create("t", retention_ms=-1)
        for value in BACKED_UP:
            assert produce(broker, value) == 0
        kstore.backup(tmp_path / "running", tmp_path / "backup")
        size = broker.log("t").size_in_bytes
        broker.create("newer", retention_ms=-1)
        for value in VALUES[len(BACKED_UP) :]:
            assert produce(broker, value) == produce(broker, value, topic="newer") == 0
        copy_running(tmp_path / "running", tmp_path / "data")
    os.truncate(tmp_path / "data/t-0" / FIRST, size)
    os.truncate(tmp_path / "data/newer-0" / FIRST, size // len(BACKED_UP))
    return tmp_path


def assert_goes_on_after(path, expected, caplog):
    with durable_broker(path) as broker:
        for value in (b"direct", b"journaled"):
            assert produce(broker, value) == 0
        assert [record.value for record in broker.log("t")] == [*expected, b"direct", b"journaled"]
    assert not [each for each in caplog.records if each.levelno >= logging.ERROR]
    assert (leftovers(path), [each for each in kstore.verify(path) if each.is_damage]) == ([], [])


def test_backup_replaces_the_directory(machine, caplog):
    shutil.rmtree(machine / "data")
    assert_goes_on_after(shutil.copytree(machine / "backup", machine / "data"), BACKED_UP, caplog)


def test_snapshot_has_every_acknowledged_record(machine, caplog):
    assert_goes_on_after(shutil.copytree(machine / "data", machine / "restored"), VALUES, caplog)


def test_older_metadata_log_keeps_the_journaled_records_of_all_topics(machine, caplog):
    shutil.rmtree(machine / "data" / METADATA_LOG)
    shutil.copytree(machine / "backup" / METADATA_LOG, machine / "data" / METADATA_LOG)
    assert_goes_on_after(machine / "data", VALUES, caplog)
    (stray,) = machine.glob("data/newer-0.*-stray")
    with kstore.Log.open(shutil.copytree(stray, machine / "newer-0"), readonly=True) as log:
        assert [record.value for record in log] == VALUES[len(BACKED_UP) :]
