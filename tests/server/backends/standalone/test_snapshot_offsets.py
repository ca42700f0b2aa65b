"""A broker holds its segments only for a backup that has its cut, and only until the deadline."""

from contextlib import ExitStack, closing

import pytest

from kstore._native.system.byte_locks import SHARED, try_lock
from kstore.cluster.image import ClusterImage
from kstore.log.file_table import SNAPSHOT_OFFSETS_FILE
from kstore.operations.backups import broker_offsets
from kstore.operations.backups.pins import ChangedError
from kstore.server.backends.standalone.snapshot_offsets import LONGEST_HOLD_MS, SnapshotService, read_snapshot_offsets
from tests.embedded.logs import fill, open_log


@pytest.fixture
def log(tmp_path):
    with open_log(tmp_path, segment_bytes=300, retention_bytes=300) as log:
        yield log


@pytest.fixture
def service(tmp_path, log):
    (tmp_path / "meta.properties").touch()
    with closing(SnapshotService(log._source.host.logs, log._source.partition.log.log_dir)) as service:
        yield service


@pytest.fixture
def ask(tmp_path):
    def ask(start):
        file = files.enter_context((tmp_path / "meta.properties").open())
        assert try_lock(file.fileno(), SHARED, start, 1)
        return file

    with ExitStack() as files:
        yield ask


def answer(service, now_ms=0):
    if service.poll(now_ms, ClusterImage()):
        try:
            service.write()
        finally:
            service.on_written()


def is_held(log):
    return log._source.partition.log.log_dir.keeps_segments


def test_stopped_backups_lose_their_cuts_and_hide_no_other(tmp_path, log, service, ask):
    for number, start in enumerate([50, 10, 90, 30]):
        ask(start)
        deadline_ms = (number + 1) * LONGEST_HOLD_MS
        for now_ms in (deadline_ms - LONGEST_HOLD_MS, deadline_ms - 1):
            answer(service, now_ms)
            assert (read_snapshot_offsets(tmp_path).request, is_held(log)) == ((start, 1), True)
        for _ in range(2):
            answer(service, deadline_ms)
            assert (read_snapshot_offsets(tmp_path), is_held(log)) == (None, False)


def test_failed_write_ends_the_hold_and_is_repeated(tmp_path, log, service, ask):
    (obstacle := tmp_path / f"{SNAPSHOT_OFFSETS_FILE}.tmp").mkdir()
    ask(5)
    with pytest.raises(IsADirectoryError):
        answer(service)
    assert not is_held(log)
    obstacle.rmdir()
    answer(service)
    assert (read_snapshot_offsets(tmp_path).request, is_held(log)) == ((5, 1), True)


def test_backup_distrusts_a_file_that_outlasts_the_deadline(tmp_path, service, monkeypatch):
    monkeypatch.setattr(broker_offsets, "sleep", lambda _: answer(service))
    monkeypatch.setattr(broker_offsets, "monotonic", lambda: 7)
    with broker_offsets.broker_of(str(tmp_path)) as client:
        client.confirm(cut := client.take())
        monkeypatch.setattr(broker_offsets, "monotonic", lambda: 7 + LONGEST_HOLD_MS / 1000)
        with pytest.raises(ChangedError, match="withdrawn"):
            client.confirm(cut)


def test_round_of_retention_waits_for_the_end_of_a_hold(log, service, ask):
    fill(log, 12)
    logs, now_ms = log._source.host.logs, log._source.host.clock.now_ms()
    with ask(5):
        answer(service)
        logs.begin_retention(logs.logs.values())
        logs.run_due(now_ms)
        assert (log.start_offset, logs.has_pending_retention) == (0, False)
    answer(service)
    logs.run_due(now_ms)
    assert log.start_offset > 0
