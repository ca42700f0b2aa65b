"""Tests for the portable build under `macos.c`. Only `make test-portable` collects them."""

import fcntl
import os
import resource
import socket
import stat
import subprocess
import sys
from pathlib import Path

import pytest

import kstore
from kstore._native.system import calls
from kstore._native.system.build import IS_PORTABLE
from kstore._native.system.byte_locks import SHARED, try_lock
from kstore.testing import EphemeralBroker, EphemeralCluster


def test_rules_of_macos_are_in_force(tmp_path):
    assert (IS_PORTABLE, hasattr(os, "fdatasync")) == (True, False)
    with open(tmp_path / "file", "w+") as file:
        fcntl.flock(file, fcntl.LOCK_EX)
        assert not try_lock(file.fileno(), SHARED, 0, 1)
    with socket.socket() as holder:
        holder.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        holder.bind(("127.0.0.1", 0))
        with pytest.raises(OSError, match="in use"):
            socket.create_server(holder.getsockname())


OPEN = """
import sys, kstore
with kstore.Log.open(sys.argv[1], shared=sys.argv[2] == "True"):
    input("open\\n")
"""


@pytest.mark.parametrize("words", ["uses this directory", "another release or build", "deleted or replaced"])
@pytest.mark.parametrize("is_portable_first", [True, False])
def test_two_builds_take_turns_with_a_directory(tmp_path, words, is_portable_first):
    environments = [os.environ, {"PYTHONPATH": os.environ["KSTORE_ORDINARY"]}]
    first, second = environments if is_portable_first else environments[::-1]
    command = [sys.executable, "-P", "-c", OPEN, tmp_path, str("directory" not in words)]
    with subprocess.Popen(command, env=first, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as owner:
        assert owner.stdout.readline()
        if "deleted" in words:
            (tmp_path / ".kstore_shared").unlink()
        refused = subprocess.run(command, env=second, input="\n", capture_output=True, text=True)
        owner.communicate(b"\n")
    assert words in refused.stderr
    subprocess.run(command, env=second, input=b"\n", check=True)


@pytest.mark.parametrize(
    ("key", "others"),
    [
        ("zookeeper.connect=127.0.0.1:1", []),
        (
            "process.roles=broker",
            ["node.id=1", "controller.quorum.voters=9@127.0.0.1:1", "controller.listener.names=CONTROLLER"],
        ),
    ],
)
def test_broker_of_a_real_cluster_is_refused(tmp_path, key, others):
    command = [Path(sys.executable).with_name("kstore-server"), "--data-dir", tmp_path / "data", "--port", "0"]
    command += [word for each in (key, *others) for word in ("--override", each)]
    done = subprocess.run(command, capture_output=True, text=True, timeout=60)
    assert (done.returncode > 0, "Traceback" in done.stderr) == (True, False)
    assert "a broker of a cluster needs the ordinary build" in done.stderr


def test_secret_is_private_and_removed():
    with calls.secret_file(b"secret") as name:
        assert (Path(name).read_bytes(), stat.S_IMODE(os.stat(name).st_mode)) == (b"secret", 0o600)
    assert not os.path.exists(name)


def test_secret_of_a_killed_process_is_removed_by_the_next_one():
    program = "import os; from kstore._native.system import calls\nwith calls.secret_file(b''): os.kill(os.getpid(), 9)"
    with subprocess.Popen([sys.executable, "-c", program]) as killed:
        assert killed.wait() == -9
    with calls.secret_file(b"") as name:
        assert list(Path(name).parent.glob(f"kstore-secret-{killed.pid}-*")) == []


def test_broker_returns_on_its_port():
    with EphemeralBroker() as broker:
        broker.faults.stop_broker()
        broker.faults.start_broker()
        socket.create_connection(("127.0.0.1", broker.port)).close()


@pytest.mark.parametrize("names", [["shared"], ["appends"], ["shared", "appends"]])
def test_deleted_lock_file_lets_no_second_appender_in(tmp_path, names):
    with kstore.Log.open(tmp_path, shared=True):
        for name in names:
            (tmp_path / f".kstore_{name}").unlink()
        with pytest.raises(kstore.ConfigError, match="deleted or replaced"):
            kstore.Log.open(tmp_path, shared=True)


def test_cluster_raises_the_limit_of_open_files():
    before = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (256, before[1]))
    try:
        with EphemeralCluster() as cluster:
            cluster.create_topic("orders", partitions=100)
    finally:
        resource.setrlimit(resource.RLIMIT_NOFILE, before)
