"""Members with different options, as during a reload (guarantee 9.9)."""

from contextlib import ExitStack

import pytest

import kstore
from kstore.errors import InvalidRecordError
from kstore.log.storage.directory import DiskDirectory
from tests.embedded.logs import fill, offsets, open_log
from tests.embedded.queues.jobs import drain


def open_shared(path, **options):
    return open_log(path, shared=True, **options)


def test_each_member_gets_its_own_durability(tmp_path, caplog):
    with open_shared(tmp_path) as old, open_shared(tmp_path, flush_messages=1) as new:
        assert "other options: flush_messages=1" in caplog.text
        assert (new.append("flushed"), old.append("not yet"), old.flushed_offset) == (0, 1, 1)


DELETIONS = {
    "retention": ({"retention_ms": 1000}, {}),
    "longer retention": ({"retention_ms": 1000}, {"retention_ms": 10**9}),
    "retention by size": (
        {"retention_bytes": 1},
        {"retention_bytes": 1, "cleanup_policy": "compact", "min_compaction_lag_ms": 10**9},
    ),
    "compaction": ({"cleanup_policy": "compact"}, {}),
    "later compaction": ({"cleanup_policy": "compact"}, {"cleanup_policy": "compact", "min_compaction_lag_ms": 10**9}),
    "finished": ({"delete_finished": "jobs"}, {}),
    "another reader": ({"delete_finished": "jobs"}, {"delete_finished": ["jobs", "later"]}),
}


@pytest.mark.parametrize("is_first", [True, False])
@pytest.mark.parametrize("case", DELETIONS)
def test_deletion_waits_for_the_members_that_would_keep_the_records(tmp_path, caplog, case, is_first):
    step = 1 if is_first else -1
    deleting, keeping = [open_shared(tmp_path, segment_bytes=500, **each) for each in DELETIONS[case][::step]][::step]
    with deleting:
        with keeping:
            for number in range(30):
                deleting.append(str(number), key="same")
            drain(deleting.queue("jobs"))
            for log in (deleting, keeping):
                log._source.clock().advance(hours=1)
                log.tend()
            if "compaction" in case:
                deleting.compact()
            assert offsets(keeping) == list(range(30))
            assert "is paused" in caplog.text
        deleting.tend()
        assert 0 not in offsets(deleting)


def test_other_options_pause_no_deletion_that_all_agree_on(tmp_path, caplog):
    with open_shared(tmp_path, retention_ms=1000) as log, open_shared(tmp_path, retention_ms=1000, flush_ms=5):
        fill(log, 3)
        log._source.clock().advance(hours=1)
        log.tend()
        assert (log.start_offset, "paused" in caplog.text) == (3, False)


def test_member_with_the_options_of_the_first_is_warned_of_a_second(tmp_path, caplog):
    with open_shared(tmp_path, flush_ms=1), open_shared(tmp_path, flush_ms=2):
        caplog.clear()
        with open_shared(tmp_path, flush_ms=1):
            assert "joining processes with other options" in caplog.text
            assert "flush_ms=1" in caplog.text


def test_member_that_joins_during_delete_finished_keeps_its_records(tmp_path, monkeypatch):
    with open_shared(tmp_path, delete_finished="jobs") as log, ExitStack() as others:
        fill(log, 10)
        drain(log.queue("jobs"))
        monkeypatch.setattr(DiskDirectory, "sync_file", lambda *_: others.enter_context(open_shared(tmp_path)))
        assert log.delete_finished() == 0
        monkeypatch.undo()


@pytest.mark.parametrize("is_first", [True, False])
def test_record_without_a_key_is_refused_while_another_member_compacts(tmp_path, is_first):
    step = 1 if is_first else -1
    script, service = [open_shared(tmp_path, **each) for each in ({}, {"cleanup_policy": "compact"})[::step]][::step]
    with script:
        with service:
            for call in (lambda: script.append("job"), lambda: script.extend([kstore.Message("job", "key"), "job"])):
                with pytest.raises(InvalidRecordError, match="each record needs a key"):
                    call()
            assert script.append("job", key="key") == 0
        with open_shared(tmp_path, flush_messages=1):
            assert script.append("job") == 1


def test_compaction_keeps_records_without_a_key(tmp_path):
    with open_shared(tmp_path) as script:
        script.append("job")
    with open_shared(tmp_path, cleanup_policy="compact") as service:
        service.compact()
        assert [record.value for record in service.read()] == [b"job"]
