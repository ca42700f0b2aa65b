"""Calls for one job do not cost more among many failed jobs."""

from pathlib import Path

from kstore.embedded.queues.error_file import ErrorFile
from tests.embedded.logs import fill, open_log, quick_directory


def test_discarding_one_by_one_rarely_rewrites_the_errors(monkeypatch):
    with quick_directory() as directory, open_log(Path(directory) / "jobs") as log, log.queue("mailer") as queue:
        fill(log, 256)
        for job in queue:
            job.reject(f"error {job.offset} " * 20)
        rewrites, rewrite = [], ErrorFile._remove_lines
        monkeypatch.setattr(ErrorFile, "_remove_lines", lambda *each: rewrites.append(None) or rewrite(*each))
        for offset in range(200):
            queue.discard(offset)
        assert [job.error for job in queue.failed()] == [f"error {offset} " * 20 for offset in range(200, 256)]
        for offset in range(200, 256):
            queue.discard(offset)
        assert len(rewrites) < 16
        assert Path(f"{queue.path}+errors.queue").read_bytes() == b""


def test_text_of_a_discarded_job_leaves_the_file_immediately(writer):
    fill(writer, 100)
    with writer.queue("mailer") as queue, writer.queue("mailer") as other:
        for job in queue:
            job.reject(f"no mailbox for person {job.offset}.")
        for offset in range(100):
            (other if offset % 3 else queue).discard(offset)
            content = Path(f"{queue.path}+errors.queue").read_text()
            assert [each for each in range(100) if f"person {each}." in content] == list(range(offset + 1, 100))


def test_offset_follows_the_first_failed_job_of_all_workers(writer):
    fill(writer, 4)
    with writer.queue("mailer") as queue, writer.queue("mailer") as other:
        first, second, third, fourth = other
        third.reject()
        assert queue.offset == 0
        first.accept(), second.reject(), fourth.accept()
        assert queue.offset == 1
        other.discard(1)
        assert queue.offset == 2
        other.reset(0)
        for job in other:
            job.reject()
        assert queue.offset == 0
