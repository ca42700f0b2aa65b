"""The processes of a shared log share an fsync, as long as that cannot hide a failed write."""

import errno
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, suppress

import pytest

import kstore
from kstore._native.storage.file_records import FileRecords
from kstore.log.storage import directory
from tests.embedded.logs import fill, fill_flushed, open_log


class Members(ExitStack):
    """Counts their fsyncs of segments, and lets them fail after `error` is set."""

    def __init__(self, path, monkeypatch):
        super().__init__()
        self.path, self.fsyncs, self.error = path, 0, None
        members = self

        class CountedRecords(FileRecords):
            def flush(self):
                members.fsyncs += 1
                if members.error:
                    raise members.error
                super().flush()

        monkeypatch.setattr(directory, "FileRecords", CountedRecords)

    def join(self, count=1):
        """New members, which have all flushed a record since the last of them opened the segment."""
        logs = [self.enter_context(open_log(self.path, shared=True, segment_bytes=10_000)) for _ in range(count)]
        for log in 2 * logs:
            fill_flushed(log, 1)
        return logs

    def fsyncs_of_flush(self, log):
        before = self.fsyncs
        log.flush()
        return self.fsyncs - before


@pytest.fixture
def members(tmp_path, monkeypatch):
    with suppress(kstore.KafkaStorageError), Members(tmp_path, monkeypatch) as members:
        yield members


def test_fsync_of_one_member_serves_the_earlier_appends_of_another(members):
    first, second = members.join(2)
    fill(second, 1)
    assert [members.fsyncs_of_flush(log) for log in (first, second)] == [1, 0]
    fill(second, 1)
    assert (members.fsyncs_of_flush(second), second.flushed_offset) == (1, second.end_offset)


@pytest.mark.parametrize("appends", [0, 1], ids=["only flushes", "appends"])
def test_fsync_through_a_descriptor_that_is_newer_than_the_write_does_not_count(members, appends):
    [writer] = members.join()
    fill(writer, 1)
    newcomer = members.enter_context(open_log(members.path, shared=True, segment_bytes=10_000))
    fill(newcomer, appends)
    newcomer.flush()
    assert members.fsyncs_of_flush(writer) == 1


def test_member_syncs_its_own_descriptor_of_a_sealed_segment(members):
    first, second = members.join(2)
    fill(second, 1)
    fill_flushed(first, 150)
    assert members.fsyncs_of_flush(second) == 1


def test_failed_fsync_of_one_member_fails_the_flush_of_another(members):
    logs = members.join(2)
    fill(logs[1], 1)
    members.error = OSError(errno.EIO, "lost")
    for log in logs:
        with pytest.raises(kstore.KafkaStorageError):
            log.flush()


def test_member_that_was_killed_in_its_fsync_holds_up_no_other(members):
    killed, other = members.join(2)
    assert killed._source.host.page.take_flush_turn(0, 1000)
    fill_flushed(other, 3)
    assert other.flushed_offset == other.end_offset


def test_each_append_is_durable_when_it_returns(tmp_path):
    def append(_):
        with open_log(tmp_path, shared=True, flush_messages=1, segment_bytes=10_000) as log:
            return all(log.append(b"value") < log.flushed_offset for _ in range(100))

    with ThreadPoolExecutor(4) as threads:
        assert all(threads.map(append, range(4)))
