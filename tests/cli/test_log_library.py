"""The commands for queues, and `kstore log backup`, on a directory in use."""

import re
import shlex
from datetime import timedelta
from pathlib import Path

import pytest

from kstore import CorruptRecordError, CursorError, Log, QueueError
from tests.cli.run import Kstore
from tests.embedded.logs import fill, first_segment, flip, offsets, open_log
from tests.embedded.queues.jobs import drain
from tests.embedded.reading.test_isolation import Transactions


def test_queues_are_counted_and_backed_up(tmp_path, capfd):
    kstore, source, target = Kstore(capfd), tmp_path / "jobs", tmp_path / "backup"

    def counts(path):
        [row] = kstore("log", "queues", path, "--json").rows
        return [row[name] for name in ("queue", "waiting", "running", "delayed", "failed")]

    with Log.open(source, shared=True) as log, log.queue("mailer") as queue:
        log.extend(["job"] * 5)
        log.append("later", not_before=timedelta(days=1))
        queue.take().reject("no such user")
        with queue.take():
            assert counts(source) == ["mailer", 3, 1, 1, 1]
            assert "1 partition" in kstore("log", "backup", source, target).out
    assert counts(target) == ["mailer", 4, 0, 1, 1]
    assert "no such user" in kstore("log", "queues", target, "--failed").out
    assert "OLDEST" in kstore("log", "queues", target / "log-0").out
    assert kstore("log", "verify", target).status == 0
    assert kstore("log", "backup", source, target, "--json").rows[0]["partitions"] == 1
    refused = kstore("log", "backup", target, source)
    assert (refused.status, "is not a backup" in refused.err) == (1, True)


def run_named_command(kstore, text):
    """Runs the first command of a message: without --execute, which changes nothing, and as it stands."""
    _, *arguments = shlex.split(re.search("`(kstore log .*? --execute)`", text)[1])
    files = {path: path.read_bytes() for path in Path(arguments[2]).parent.rglob("*.[qc]u*")}
    planned = kstore(*arguments[:-1])
    assert (planned.status, planned.out.splitlines()[-1]) == (0, "nothing was changed; add --execute to do so")
    assert files == {path: path.read_bytes() for path in files}
    assert kstore(*arguments).out == planned.out.splitlines()[0] + "\ndone\n"
    return planned.out


@pytest.mark.parametrize("shared", [True, False])
def test_failed_and_delayed_jobs_are_listed_retried_and_discarded(tmp_path, capfd, shared):
    kstore = Kstore(capfd)
    with Log.open(tmp_path, shared=shared) as log, log.queue("mailer") as queue:
        fill(log, 3)
        queue.take().reject("no such user")
        queue.take().reject("\x1b[2J")
        queue.take().release(delay_s=3600, error="try later")
        log.append("later", not_before=timedelta(days=1))
        delayed = kstore("log", "queues", tmp_path, "--delayed", "--json").rows
        assert [(row["offset"], row["deliveries"], row["error"]) for row in delayed] == [
            (2, 1, "try later"),
            (3, 0, None),
        ]
        assert "\x1b" not in kstore("log", "queues", tmp_path, "--failed").out
        assert "1 job at offset 1" in kstore("log", "retry", tmp_path, "mailer", "1", "--execute").out
        assert kstore("log", "discard", tmp_path, queue.path, "2", "3", "--execute").status == 0
        assert drain(queue) == [1]
        shown = kstore("log", "queues", tmp_path).out
        assert f"failed job at offset 0 keeps {log.size_in_bytes} bytes" in shown
        assert "give up 1 job at offset 0" in run_named_command(kstore, shown)
        assert log.delete_finished("mailer") == 4


def truncate(log, _queue):
    log.truncate_to(2)


def delete(log, _queue):
    log.delete_before(10)


def remove_segment(log, _queue):
    for path in Path(log.path).glob(f"{6:020}.*"):
        path.unlink()


def damage(_log, queue):
    queue.close()
    flip(Path(queue.path), 3)


@pytest.mark.parametrize(("harm", "first"), [(truncate, 2), (delete, 10), (remove_segment, 12), (damage, 0)])
def test_command_in_each_error_lets_the_queue_go_on(tmp_path, capfd, harm, first):
    with open_log(tmp_path / "my jobs", segment_bytes=500) as log:
        fill(log, 6)
        drain(queue := log.queue("mailer"))
        fill(log, 12)
        harm(log, queue)
        reader = Log.open(log.path, readonly=True)
        with pytest.raises(QueueError) as caught:
            drain(reader.queue(path=queue.path))
        run_named_command(Kstore(capfd), str(caught.value))
        log.append("new")
        assert drain(reader.queue(path=queue.path)) == list(range(first, log.end_offset))


@pytest.mark.parametrize(
    ("arguments", "words"),
    [
        ("retry mailre --failed", "no queue 'mailre'; it has mailer"),
        ("retry mailer 0", "no failed job at offset 0"),
        ("discard mailer 5", "no failed job at offset 5"),
        ("discard mailer", "name the jobs"),
        ("discard mailer 1 --failed", "name the jobs"),
        ("discard mailer --deleted --failed", "name the jobs"),
        ("seek mailer --to 0", "no cursor 'mailer'; it has none"),
        ("reset mailer --to 9", "offset 9 is not in"),
    ],
)
def test_bad_change_is_refused(tmp_path, capfd, arguments, words):
    with open_log(tmp_path) as log, log.queue("mailer"):
        fill(log, 1)
        verb, *rest = arguments.split()
        ran = Kstore(capfd)("log", verb, tmp_path, *rest, "--execute")
        assert (ran.status > 0, words in ran.err, ran.out) == (True, True, "")


def test_reset_leaves_a_cursor_alone(tmp_path, capfd):
    with open_log(tmp_path) as log:
        fill(log, 5)
        log.cursor("reader").reset(2)
        ran = Kstore(capfd)("log", "reset", tmp_path, f"{log.path}/reader.cursor", "--to", "0", "--execute")
        assert ("is a cursor" in ran.err, log.cursor("reader").offset) == (True, 2)


def test_discard_makes_no_job_of_an_aborted_record(tmp_path, capfd):
    with open_log(tmp_path) as log, log.queue("mailer", isolation="read_committed") as queue:
        transactions = Transactions(log)
        transactions.write(7, 2)
        transactions.end(7, commit=False)
        offset = log.append("later", not_before=4_000_000_000_000)
        ran = Kstore(capfd)("log", "discard", tmp_path, "mailer", str(offset), "--execute")
        assert ("the transaction at offset 0" in ran.err, drain(queue)) == (True, [])


def test_waiting_job_of_a_compacted_log_is_discarded(tmp_path, capfd):
    with Log.open(tmp_path, shared=True, cleanup_policy="compact", segment_bytes=1024) as log:
        for number in range(40):
            log.append("x" * 100, key=str(number % 7))
        log.compact()
        queue = log.queue("q")
        assert Kstore(capfd)("log", "discard", tmp_path, "q", "38", "--execute").status == 0
        assert drain(queue) == [record.offset for record in log.read() if record.offset != 38]


def test_waiting_jobs_are_shown_and_cancelled(tmp_path, capfd):
    kstore = Kstore(capfd)
    with Log.open(tmp_path, shared=True) as log, log.queue("mailer") as queue:
        log.extend(["running", "retry", "\x1b[2J" + "long" * 50, b"\xff", "kept"])
        with queue.take():
            queue.take().release(delay_s=3600)
            shown = kstore("log", "queues", tmp_path, "--waiting").out
            assert ("\x1b" in shown, "longlong" in shown, "\\xff" in shown) == (False, True, True)
            assert "is running" in kstore("log", "discard", tmp_path, "mailer", "0", "--execute").err
            assert "end the delay of 1 job" in run_named_command(kstore, kstore("log", "queues", tmp_path).out)
            assert "2 jobs at offsets 2, 3" in kstore("log", "discard", tmp_path, "mailer", "2:3", "--execute").out
        assert [(job.value, job.delivery_count) for job in list(queue)] == [(b"retry", 2), (b"kept", 1)]


@pytest.mark.parametrize(("size", "named"), [(1, "1 job at offset 2"), (3, "3 jobs at offsets 2, 3, 4")])
def test_command_in_the_error_gives_up_only_the_damaged_batch(tmp_path, capfd, size, named):
    with open_log(tmp_path) as log, log.queue("mailer") as queue:
        fill(log, 2)
        log.extend(["damaged"] * size)
        flip(first_segment(log), log.size_in_bytes - 3)
        fill(log, 2)
        with pytest.raises(CorruptRecordError) as caught:
            drain(queue)
        assert named in run_named_command(Kstore(capfd), str(caught.value))
        assert drain(queue) == [2 + size, 3 + size]
        assert Kstore(capfd)("log", "reset", tmp_path, "mailer", "--to", 2 + size, "--execute").status == 0
        assert drain(queue) == [2 + size, 3 + size]


def test_cursors_are_listed_and_moved(tmp_path, capfd):
    kstore = Kstore(capfd)
    with open_log(tmp_path / "my log") as log:
        fill(log, 5)
        (cursor := log.cursor("uplink")).reset(4)
        log.cursor(path=tmp_path / "elsewhere")
        rows = kstore("log", "cursors", log.path, "--file", tmp_path / "elsewhere", "--json").rows
        assert [(row["cursor"], row["offset"], row["lag"]) for row in rows] == [("uplink", 4, 1), ("elsewhere", 0, 5)]
        log.truncate_to(2)
        fill(log, 3, "new")
        with pytest.raises(CursorError) as caught:
            cursor.read()
        listed = kstore("log", "cursors", log.path)
        assert (listed.status, str(caught.value) in listed.err) == (1, True)
        assert "from offset 4 to 2" in run_named_command(kstore, listed.err)
        assert offsets(cursor) == [2, 3, 4]
        flip(Path(cursor.path), 30)
        assert "replace the damaged file" in kstore("log", "seek", log.path, "uplink", "--to", "end", "--execute").out
        assert "offset 9 is not in" in kstore("log", "seek", log.path, "uplink", "--to", "9", "--execute").err
        assert cursor.offset == 5
