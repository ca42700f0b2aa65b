"""`make roll-test FROM=CHECKOUT`: processes of the previous release and of this code share a log and a queue."""

import os
import shutil
import subprocess
import sys
from contextlib import ExitStack, contextmanager
from pathlib import Path

import pytest

import kstore
from tests.durable.crashed import VALUES, crash, leftovers, values
from tests.embedded.logs import fill_flushed, open_log, zeros_of
from tests.judge.records import values_in, write
from tests.promises.writing import old_server

OPEN = """
import sys, kstore
assert kstore.__file__.startswith(sys.argv[1]), kstore.__file__
options = {"delete_finished": "jobs", "segment_bytes": 20_000, "flush_ms": int(sys.argv[3])}
log = kstore.Log.open(sys.argv[2], shared=True, **options)
queue = log.queue("jobs")
print("joined", flush=True)
if name := sys.stdin.readline().strip():
    for number in range(3000):
        log.append(f"{name}-{number}")
        with queue.take() as job:
            print(job.value.decode())
log.close()
"""
# Appends as many records as each line of its input says, and prints whether it reads the whole log then.
APPEND = """
import sys, kstore
assert kstore.__file__.startswith(sys.argv[1]), kstore.__file__
with kstore.Log.open(sys.argv[2], shared=sys.argv[3] == "shared", segment_bytes=20_000) as log:
    print("joined", flush=True)
    for line in sys.stdin:
        for _ in range(int(line)):
            log.append(f"value {log.end_offset}")
        print([each.value for each in log] == [b"value %d" % each for each in range(log.end_offset)], flush=True)
"""
NEW = Path(kstore.__file__).parents[1]


@contextmanager
def member(checkout, path, argument=1000, program=OPEN):
    environment = os.environ | {"PYTHONPATH": str(checkout), "PYTHONSAFEPATH": "1"}
    command = [sys.executable, "-c", program, str(checkout), path, str(argument)]
    with subprocess.Popen(
        command, env=environment, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True
    ) as process:
        process.answer = process.stdout.readline().strip()
        yield process
    assert process.returncode == 0


@pytest.fixture(params=["old first", "new first"])
def checkouts(request, old):
    return [old, NEW][:: 1 if request.param == "old first" else -1]


def test_each_job_is_done_once(tmp_path, checkouts):
    with ExitStack() as stack:
        members = [stack.enter_context(member(each, tmp_path)) for each in 2 * checkouts]
        for name, process in enumerate(members):
            print(name, file=process.stdin, flush=True)
        done = [value for process in members for value in process.stdout.read().split()]
    assert sorted(done) == sorted(f"{name}-{number}" for name in range(4) for number in range(3000))
    assert kstore.Log.open(tmp_path, readonly=True).start_offset == len(done)


@pytest.fixture
def old():
    return Path(os.environ["FROM"]).resolve()


def test_releases_share_a_log_with_different_options(tmp_path, checkouts):
    with member(checkouts[0], tmp_path) as first, member(checkouts[1], tmp_path, 5) as second:
        assert first.answer == second.answer == "joined"


# --- zeros ahead of the end ---


def appends_and_reads(process, count):
    print(count, file=process.stdin, flush=True)
    return process.stdout.readline() == "True\n"


def test_log_gets_zeros_during_and_after_a_reload_from_the_old_release(tmp_path, old):
    with ExitStack() as running:
        process = running.enter_context(member(old, tmp_path, "shared", APPEND))
        with open_log(tmp_path, shared=True, segment_bytes=20_000) as log:
            fill_flushed(log, 50)
            assert zeros_of(log) > 0
            assert appends_and_reads(process, 300)
            running.close()
            fill_flushed(log)
            assert (zeros_of(log) > 0, len(list(log))) == (True, 362)


@pytest.mark.parametrize("count", [0, 1, 300], ids=["reads", "appends", "rolls"])
def test_old_release_joins_a_log_with_zeros_and_closes_it(tmp_path, old, count):
    with ExitStack() as running:
        log = running.enter_context(open_log(tmp_path, shared=True, segment_bytes=20_000))
        fill_flushed(log)
        assert zeros_of(log) > 0
        with member(old, tmp_path, "shared", APPEND) as process:
            for _ in range(2):
                assert appends_and_reads(process, count)
                fill_flushed(log)
            size = log.size_in_bytes
            running.close()
    assert sum(file.stat().st_size for file in tmp_path.glob("*/*.log")) == size
    assert len(list(kstore.Log.open(tmp_path, readonly=True))) == 36 + 2 * count


@pytest.mark.parametrize("kind", ["single", "shared"])
def test_old_release_opens_a_killed_log_with_zeros(tmp_path, old, kind):
    with open_log(tmp_path / "running", shared=kind == "shared", segment_bytes=20_000) as log:
        fill_flushed(log, 300)
        assert zeros_of(log) > 0
        killed = shutil.copytree(tmp_path / "running", tmp_path / "killed")
    with member(old, killed, kind, APPEND) as process:
        assert appends_and_reads(process, 1)
    assert kstore.Log.open(killed, readonly=True).end_offset == 301


def test_old_release_finds_every_record_of_a_killed_durable_broker(tmp_path, old):
    """It leaves the journal alone, and what it appends survives the later replay."""
    killed = crash(tmp_path / "running", tmp_path / "killed", loses=False)
    with old_server(old, killed, {"log.retention.ms": "-1"}) as server:
        assert "version=0.7" in server.log_text()
        assert values_in(server.bootstrap, "t") == VALUES
        write(server.bootstrap, "t", [b"old release"])
    assert (values(killed), leftovers(killed)) == ([*VALUES, b"old release"], [])


# --- cursors ---

# Reads and commits as many records as each line of its input says, and prints their offsets.
FORWARD = """
import sys, kstore
assert kstore.__file__.startswith(sys.argv[1]), kstore.__file__
with kstore.Log.open(sys.argv[2], shared=True) as log:
    cursor = log.cursor("uplink")
    print("joined", flush=True)
    for line in sys.stdin:
        found = [(record.offset, cursor.commit())[0] for record in cursor.read(limit=int(line))]
        print(*found, log.delete_finished("uplink"), flush=True)
"""


def test_releases_take_turns_at_one_cursor(tmp_path, checkouts):
    with open_log(tmp_path, shared=True) as log:
        log.extend(["reading"] * 8)
    with ExitStack() as stack:
        members = [stack.enter_context(member(each, tmp_path, program=FORWARD)) for each in checkouts]
        for turn, process in enumerate(2 * members):
            print(2, file=process.stdin, flush=True)
            assert process.stdout.readline().split() == [str(2 * turn + each) for each in range(3)]
