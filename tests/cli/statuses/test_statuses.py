"""Exit status 0 means that a command has done all its work. Otherwise the command says what is wrong.

Each row of `table.py` runs as a real process, and meets each trouble that applies to it.
"""

import os
import select
import signal
import subprocess
import sys
from contextlib import contextmanager
from pathlib import Path
from typing import NamedTuple

import pytest

from kstore.cli.container.kafka_scripts import SCRIPTS
from tests.cli.statuses.scene import Scene
from tests.cli.statuses.table import TABLE, WITH_ZOOKEEPER, Row
from tests.cli.test_main import COMMANDS
from tests.judge.java import wait_until

TIMEOUT_S = 120
PROGRAMS = {
    "kstore": ["-m", "kstore.cli.main"],
    "kstore-server": ["-m", "kstore.cli.server"],
    **{name: ["-m", "kstore.cli.container.kafka_scripts", name] for name in SCRIPTS},
}
# Runs a module as -m does. It sends itself SIGTERM when it first uses the test's directory or a socket.
TERMINATING = """
import os, runpy, signal, sys

def watch(event, arguments):
    if sent or event not in ("open", "os.listdir", "os.scandir", "socket.connect"):
        return
    path = arguments[0]
    if event == "socket.connect" or (isinstance(path, str) and os.path.abspath(path).startswith(os.getcwd() + "/")):
        sent.append(event)
        os.kill(os.getpid(), signal.SIGTERM)

sent = []
del sys.argv[:2]
sys.addaudithook(watch)
runpy.run_module(sys.argv[0], run_name="__main__")
"""


def rows(applies=lambda row: True):
    def marks(row):
        return [pytest.mark.extended, *([pytest.mark.kafka] if row in WITH_ZOOKEEPER else [])]

    chosen = [pytest.param(row, id=row.name, marks=marks(row)) for row in TABLE if applies(row)]
    return pytest.mark.parametrize("row", chosen)


class Ended(NamedTuple):
    status: int
    out: str
    err: str


@pytest.fixture
def scene(request, kstore, row, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    with Scene(request, kstore) as scene:
        if row.prepare is not None:
            row.prepare(scene)
        scene.row, scene.words = row, row.line.format_map(scene).split()
        yield scene


@contextmanager
def started(scene, *options, launcher=(), **streams):
    program, *words = scene.words
    command = [sys.executable, *launcher, *PROGRAMS[program], *words, *(options if program == "kstore" else ())]
    streams = {"stdin": subprocess.DEVNULL, "stdout": subprocess.PIPE, "stderr": subprocess.PIPE} | streams
    with subprocess.Popen(command, text=True, **streams) as process:
        try:
            yield process
        finally:
            process.kill()


def end_of(process):
    out, err = process.communicate(timeout=TIMEOUT_S)
    assert "Traceback" not in (err or ""), err
    return Ended(process.returncode, out or "", err or "")


def read_until(process, condition):
    parts = []

    def has_happened():
        if select.select([process.stdout], [], [], 0)[0]:
            parts.append(os.read(process.stdout.fileno(), 1 << 16))
        return condition()

    wait_until(has_happened, timeout=TIMEOUT_S, what="the request")
    return b"".join(parts).decode()


def run(scene, *options, **streams):
    with started(scene, *options, **streams) as process:
        ended = end_of(process)
    assert_nothing_skipped(scene, ended)
    return ended


def assert_nothing_skipped(scene, ended):
    if scene.row.consumed is not None:
        consumed, printed = scene.row.consumed(scene), ended.out.count("\n")
        assert consumed == printed if ended.status == 0 else consumed <= printed


@contextmanager
def pipe_without_reader():
    reader, writer = os.pipe()
    os.close(reader)
    with open(writer, "wb") as pipe:
        yield pipe


def assert_changed(scene, row):
    if row.changes is not None:
        wait_until(lambda: row.changes(scene), timeout=20, what="the change")


def assert_fails(ended):
    assert ended.status in (1, 2), ended
    assert ended.err or "damage" in ended.out.lower(), ended


def test_table_has_every_command():
    lines = [f"{row.line} " for row in TABLE]
    names = [f"kstore {' '.join(words)}" for words in COMMANDS] + list(PROGRAMS)
    assert [name for name in names if not any(line.startswith(f"{name} ") for line in lines)] == []
    assert [row.line for row in TABLE if not row.prints and row.changes is None] == []


def test_programs_of_the_tests_buffer_their_output():
    assert "PYTHONUNBUFFERED" not in os.environ


@rows(lambda row: not row.is_endless)
def test_command_does_its_work_even_if_nobody_reads_its_messages(scene, row):
    assert row.changes is None or not row.changes(scene)
    with pipe_without_reader() as pipe:
        ended = run(scene, stderr=pipe)
    assert (ended.status, row.prints in ended.out) == (row.status, True), ended
    assert_changed(scene, row)


@rows(lambda row: row.prints)
def test_full_output_is_a_failure(scene, row):
    with open("/dev/full", "w") as full:
        ended = run(scene, stdout=full)
    assert (ended.status, "standard output: No space left on device" in ended.err) == (1, True), ended
    assert_changed(scene, row)


@rows(lambda row: row.prints)
def test_reader_that_leaves_changes_neither_work_nor_status(scene, row):
    with pipe_without_reader() as pipe:
        ended = run(scene, stdout=pipe)
    assert ended.status == row.status, ended
    assert_changed(scene, row)


@pytest.mark.full
@pytest.mark.parametrize("row", [each for each in TABLE if "create" in each.line], ids=Row.name.fget)
def test_closed_output_is_refused_before_any_work(scene, row):
    """All commands of a program share this check."""
    ended = run(scene, stdout=None, preexec_fn=lambda: os.close(1))
    assert (ended.status, "standard output is closed" in ended.err, row.changes(scene)) == (1, True, False), ended


@rows(lambda row: row.cut_input)
def test_input_that_breaks_off_is_a_failure(scene, row):
    row.cut_input(scene)
    assert_fails(run(scene))


@rows(lambda row: row.request not in (None, "Metadata"))
def test_refusal_is_a_failure(scene, row):
    if row.request == "AlterClientQuotas":  # The fixture has no error for this API.
        scene.shows("acls add --user * --operation DescribeConfigs --cluster")
    else:
        scene.brokers.faults.error("CLUSTER_AUTHORIZATION_FAILED", api=row.request, times=None)
    assert_fails(run(scene, "--timeout", "5"))
    scene.brokers.faults.clear()
    assert row.changes is None or not row.changes(scene)


@rows(lambda row: row.request)
def test_broker_that_leaves_is_a_failure(scene, row):
    fault = scene.brokers.faults.no_answer(api=row.request, times=None)
    options = ["--timeout", "1", *(["--wait", "2"] if "--wait" in row.line else [])]
    with started(scene, *options, stdout=subprocess.DEVNULL) as process:
        wait_until(lambda: fault.count or process.poll() is not None, timeout=TIMEOUT_S, what=row.request)
        scene.brokers.close()
        assert_fails(end_of(process))


@rows(lambda row: "{broker}" in row.line or row.prepare or row.changes or "{data}" in row.line)
def test_sigterm_is_never_a_success(scene, row):
    if row.request is not None:
        fault = scene.brokers.faults.delay(1, api=row.request)
    with started(scene, launcher=() if row.request or row.is_endless else ("-c", TERMINATING)) as process:
        taken = ""
        if row.request is not None:
            if row.consumed is not None:  # A group commits only what its reader has taken.
                taken = read_until(process, lambda: fault.count)
            fault.wait(TIMEOUT_S)
            process.terminate()
        elif row.is_endless:
            process.stdout.readline()
            process.terminate()
        ended = end_of(process)
    ended = ended._replace(out=taken + ended.out)
    if ended.status == row.status:  # On a busy machine, the command may have finished before the signal.
        assert (row.request is not None, row.prints in ended.out) == (True, True), ended
        assert_changed(scene, row)
    else:
        assert ended.status in (128 + signal.SIGTERM, -signal.SIGTERM), ended
    assert_nothing_skipped(scene, ended)
    assert not list(Path().rglob("*.tmp"))
