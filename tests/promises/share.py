"""`make roll-test FROM=CHECKOUT`: processes of release 0.3.0 and of this code share a log and a queue."""

import os
import subprocess
import sys
from contextlib import ExitStack, contextmanager
from pathlib import Path

import pytest

import kstore
from tests.embedded.logs import wait_for

OPEN = """
import sys, kstore
assert kstore.__file__.startswith(sys.argv[1]), kstore.__file__
options = {"delete_finished": "jobs", "segment_bytes": 20_000, "flush_ms": int(sys.argv[3])}
try:
    log = kstore.Log.open(sys.argv[2], shared=True, **options)
except kstore.InvalidConfigError:
    sys.exit(print("refused"))
queue = log.queue("jobs")
print("joined", flush=True)
if name := sys.stdin.readline().strip():
    for number in range(3000):
        log.append(f"{name}-{number}")
        with queue.take() as job:
            print(job.value.decode())
log.close()
"""
NEW = Path(kstore.__file__).parents[1]


@contextmanager
def member(checkout, path, flush_ms=1000):
    environment = os.environ | {"PYTHONPATH": str(checkout), "PYTHONSAFEPATH": "1"}
    command = [sys.executable, "-c", OPEN, str(checkout), path, str(flush_ms)]
    with subprocess.Popen(
        command, env=environment, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True
    ) as process:
        process.answer = process.stdout.readline().strip()
        yield process
    assert process.returncode == 0


def answer_of(checkout, path, flush_ms):
    with member(checkout, path, flush_ms) as process:
        return process.answer


@pytest.fixture(params=["old first", "new first"])
def checkouts(request):
    return [Path(os.environ["FROM"]).resolve(), NEW][:: 1 if request.param == "old first" else -1]


def test_each_job_is_done_once(tmp_path, checkouts):
    with ExitStack() as stack:
        members = [stack.enter_context(member(each, tmp_path)) for each in 2 * checkouts]
        for name, process in enumerate(members):
            print(name, file=process.stdin, flush=True)
        done = [value for process in members for value in process.stdout.read().split()]
    assert sorted(done) == sorted(f"{name}-{number}" for name in range(4) for number in range(3000))
    assert kstore.Log.open(tmp_path, readonly=True).start_offset == len(done)


def test_other_options_are_refused(tmp_path, checkouts):
    with member(checkouts[0], tmp_path):
        assert answer_of(checkouts[1], tmp_path, 5) == "refused"


def test_old_release_joins_only_when_all_members_have_its_options(tmp_path):
    old = Path(os.environ["FROM"]).resolve()
    with ExitStack() as first:
        first.enter_context(member(NEW, tmp_path, 1))
        with member(NEW, tmp_path, 2) as second:
            assert [second.answer, answer_of(old, tmp_path, 1), answer_of(old, tmp_path, 2)] == [
                "joined",
                "refused",
                "refused",
            ]
            first.close()
            wait_for(lambda: answer_of(old, tmp_path, 2) == "joined")
            assert answer_of(old, tmp_path, 1) == "refused"
