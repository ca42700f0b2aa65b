"""A backlog that has filled the disk can be worked off, and then frees it."""

import gc
from contextlib import suppress

import pytest

import kstore
from kstore.embedded.queues import stored_queue
from tests.chaos.disk import REAL_FILE_SYSTEMS, small_disk, why_no_small_disk
from tests.embedded.logs import open_log

pytestmark = [
    pytest.mark.slow,
    pytest.mark.skipif(why_no_small_disk() is not None, reason=why_no_small_disk() or ""),
    pytest.mark.parametrize("file_system", ["tmpfs", *REAL_FILE_SYSTEMS]),
]


@pytest.mark.parametrize("shared", [False, True])
@pytest.mark.parametrize("end", [kstore.Job.accept, kstore.Job.reject])
def test_backlog_is_worked_off_after_a_restart(tmp_path, file_system, monkeypatch, caplog, request, shared, end):
    gc.disable()  # No file may stay open until a collection.
    request.addfinalizer(gc.enable)
    caplog.set_level("CRITICAL", "kstore")  # A captured error keeps files open.
    monkeypatch.setattr(stored_queue, "SMALLEST_BYTES", 8192)
    with small_disk(tmp_path / "disk", 2, file_system) as disk:
        with suppress(kstore.KafkaStorageError), open_log(disk / "jobs", shared=shared) as log:
            log.queue("mailer").close()
            while True:
                last = log.append(bytes(2000))
        with open_log(disk / "jobs", shared=shared) as log, log.queue("mailer") as one, log.queue("mailer") as other:
            for offset in range(last + 1):
                end(job := (one if offset % 3 else other).take(timeout_s=0))
                assert (job.offset, job.delivery_count) == (offset, 1)
            one.discard(*other.failed())
            assert log.delete_finished("mailer") == last + 1
            log._source.clock().advance(hours=1)
            log.tend()
            assert log.append(bytes(500_000)) == last + 1


@pytest.mark.parametrize("options", [{}, {"shared": True}, {"delete_finished": "uplink"}], ids=str)
def test_first_commit_of_a_cursor_frees_a_full_disk(tmp_path, file_system, caplog, options):
    caplog.set_level("CRITICAL", "kstore")
    with small_disk(tmp_path / "disk", 2, file_system) as disk:
        with open_log(disk / "readings", **options) as log:  # Its `close` must not raise either.
            log.cursor("uplink")
            with suppress(kstore.KafkaStorageError):
                while True:
                    last = log.append(bytes(2000))
        with open_log(disk / "readings", **options) as log:
            cursor = log.cursor("uplink")
            assert len(list(cursor)) == last + 1
            cursor.commit()
            assert log.delete_finished("uplink") == last + 1
