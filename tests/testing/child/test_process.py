"""The life of the child: its start, its end with the parent, and its death."""

import contextlib
import glob
import os
import re
import signal
import subprocess
import sys
import tempfile
from pathlib import Path

import pytest

from kstore._native.system import calls
from tests.judge.java import wait_until
from tests.testing.helpers import run_pytest

pytestmark = pytest.mark.full

PARENT = """
import os, sys, warnings
warnings.filterwarnings("ignore", ".*use of fork")
from kstore.testing import EphemeralBroker, EphemeralCluster
broker, cluster = EphemeralBroker(process=True, tiered=True, secure=True), EphemeralCluster(2, process=True)
assert broker._remote.child is cluster._remote.child
{before}
try:
    print(broker._remote.child._pid, flush=True)
    {wait}
except KeyboardInterrupt:
    print(cluster.topics)
"""


@contextlib.contextmanager
def parent(before="", wait="sys.stdin.read()"):
    """Yields a program with brokers in a child, and the pid of that child."""
    command = [sys.executable, "-Werror", "-c", PARENT.format(before=before, wait=wait)]
    pipes = dict.fromkeys(("stdin", "stdout", "stderr"), subprocess.PIPE)
    with subprocess.Popen(command, text=True, start_new_session=True, **pipes) as program:
        line = program.stdout.readline()
        assert line, program.stderr.read()
        yield program, int(line)


def files_of(pid):
    places = {calls.MEMORY_DIRECTORY, tempfile.gettempdir()}
    return [name for each in places for name in glob.glob(f"{each}/kstore-memory-{os.getuid()}-{pid}-*")]


def is_running(pid):
    """A zombie is not, because the first process of a container may never collect it."""
    with contextlib.suppress(FileNotFoundError, ProcessLookupError):
        return Path(f"/proc/{pid}/stat").read_text().rpartition(") ")[2][0] != "Z"
    return False


def test_child_and_its_files_are_gone_when_the_parent_has_exited():
    with parent() as (program, child):
        assert (len(files_of(child)), is_running(child)) == (5, True)
        assert (program.communicate(timeout=60), program.returncode) == (("", ""), 0)
        assert (files_of(child), is_running(child)) == ([], False)


@pytest.mark.parametrize(
    ("kill", "before"),
    [
        (os.killpg, ""),
        pytest.param(os.kill, "if not os.fork(): sys.stdin.read(); os._exit(0)", marks=pytest.mark.extended, id="fork"),
    ],
)
def test_child_ends_and_leaves_no_files_when_the_parent_is_killed(kill, before):
    with parent(before) as (program, child):
        kill(program.pid, signal.SIGKILL)
        wait_until(lambda: not is_running(child), timeout=60, what="the end of the child")
        assert files_of(child) == []


@pytest.mark.extended
def test_ctrl_c_interrupts_a_wait_and_leaves_the_brokers_running():
    with parent(wait="cluster.read('t', at_least=1, timeout_s=200)") as (program, _):
        os.killpg(program.pid, signal.SIGINT)
        assert program.communicate(timeout=60) == ("{}\n", "")


@pytest.mark.extended
def test_broker_that_is_opened_right_after_a_death_gets_a_new_child():
    before = """
os.kill(broker._remote.child._pid, 9)
with EphemeralBroker(process=True) as other:
    other.fill('t', ['v'])
broker.close()
assert repr(broker) == '<EphemeralBroker whose process has ended>'
"""
    with parent(before) as (program, child):
        assert (program.communicate(timeout=60), program.returncode, files_of(child)) == (("", ""), 0, [])


@pytest.mark.extended
def test_child_keeps_no_inherited_pipe_open():
    program = """
import os
from kstore.testing import EphemeralBroker
reader, writer = os.pipe()
os.set_inheritable(writer, True)
with EphemeralBroker(process=True):
    os.close(writer)
    assert os.read(reader, 1) == b""
"""
    subprocess.run([sys.executable, "-c", program], check=True, timeout=120)


@pytest.mark.extended
def test_child_that_cannot_start_shows_why(tmp_path):
    (tmp_path / "uvloop.py").write_text("raise ImportError('a broken installation')")
    program = "from kstore.testing import EphemeralBroker; EphemeralBroker(process=True)"
    done = subprocess.run([sys.executable, "-c", program], cwd=tmp_path, capture_output=True, text=True, timeout=120)
    assert re.search(r"(?s)ClosedError: .* exited with status 1\. Its last output:.*a broken installation", done.stderr)


@pytest.mark.extended
def test_fork_can_use_the_brokers_but_does_not_close_them():
    before = """
if not os.fork():
    cluster.fill('t', ['from the fork'])
    cluster.close()
    sys.exit()
cluster.assert_topic('t', ['from the fork'], timeout_s=60)
os.wait()
cluster.fill('t', ['later'])
"""
    with parent(before) as (program, _):
        assert (program.communicate(timeout=60), program.returncode) == (("", ""), 0)


DEATHS = """
import os, signal, threading
import pytest

seen = {}

@pytest.fixture(scope="session")
def address(kstore_session_broker):
    return kstore_session_broker.bootstrap_servers

@pytest.fixture(autouse=True)
def pid(kstore_broker, address):
    assert (kstore_broker.topics, kstore_broker.bootstrap_servers) == ({}, address)
    kstore_broker.fill("t", ["v"])
    assert kstore_broker.faults.counts == {}
    pid = kstore_broker._remote.child._pid
    open(f"pid-{pid}", "x").close()
    return pid

def test_waits_for_a_client(pid):
    os.kill(pid, signal.SIGABRT)
    threading.Event().wait(200)

def test_waits_for_the_broker(pid, kstore_cluster):
    os.kill(pid, signal.SIGKILL)
    kstore_cluster.read("t", at_least=1, timeout_s=200)

def test_ignores_the_error(pid, kstore_broker):
    signal.signal(signal.SIGWINCH, signal.SIG_IGN)
    os.kill(pid, signal.SIGKILL)
    with pytest.raises(Exception):
        kstore_broker.fill("t", [])

def test_next_one_passes(kstore_broker, kstore_cluster):
    kstore_broker.assert_topic("t", ["v"])
"""


@pytest.mark.extended
def test_death_of_the_child_fails_one_test_with_the_last_output(tmp_path):
    output = run_pytest(tmp_path, DEATHS, "--show-capture=no")
    assert output.splitlines()[-1].startswith("3 failed, 1 passed in"), output
    assert re.search(r"was killed by signal 6\. Its last output:\nE +Fatal Python error: Aborted", output), output
    assert "was killed by signal 9 without any output" in output
    pids = [int(each.name.removeprefix("pid-")) for each in tmp_path.glob("pid-*")]
    assert [(files_of(each), is_running(each)) for each in pids] == [([], False)] * 4


@pytest.mark.extended
def test_brokers_respond_in_the_debugger(tmp_path):
    source = "def test_fails(kstore_broker):\n    kstore_broker.fill('orders', [1])\n    assert False\n"
    output = run_pytest(tmp_path, source, "--pdb", typed="p kstore_broker.topics\ncontinue\n")
    assert "(Pdb) {'orders': 1}" in output
    assert output.splitlines()[-1].startswith("1 failed in"), output


FIRST_START = """
from concurrent.futures import ThreadPoolExecutor

def test_two_threads_open_the_first_brokers(new_kstore_broker, monkeypatch):
    monkeypatch.setattr("sys.executable", "/absent/python")
    with ThreadPoolExecutor() as threads:
        assert [each.topics for each in threads.map(lambda _: new_kstore_broker(), range(2))] == [{}, {}]
"""


@pytest.mark.extended
def test_child_starts_from_two_threads_beside_a_package_with_a_standard_name(tmp_path):
    (tests := tmp_path / "tests").mkdir()
    (tests / "logging").mkdir()
    (tests / "logging/__init__.py").touch()
    (tests / "test_first.py").write_text(FIRST_START)
    output = run_pytest(tmp_path, "")
    assert output.splitlines()[-1].startswith("1 passed in"), output
