"""The lock of a log directory: within one process, between processes, and after a fork."""

import os
import shutil
import subprocess
import sys
from collections.abc import Callable
from pathlib import Path

import pytest

from kstore.errors import DirectoryInUseError
from kstore.log.dirs.dir_lock import DirLock, is_locked
from tests.judge.home import KAFKA_4
from tests.judge.java import java_command

HOLD = """
import sys
from kstore.log.dirs.dir_lock import DirLock
lock = DirLock(sys.argv[1])
print("locked", flush=True)
sys.stdin.read()
"""


def test_a_directory_is_locked_once_and_again_when_it_is_released(tmp_path: Path) -> None:
    lock = DirLock(str(tmp_path))
    with pytest.raises(DirectoryInUseError, match="this process uses this directory") as caught:
        DirLock(str(tmp_path))
    assert caught.value.pid == os.getpid()
    lock.release()
    lock.release()
    DirLock(str(tmp_path)).release()


@pytest.mark.full
def test_the_process_that_has_the_lock_is_named(tmp_path: Path) -> None:
    with subprocess.Popen(
        [sys.executable, "-c", HOLD, tmp_path], stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True
    ) as holder:
        assert holder.stdout is not None
        assert holder.stdout.readline() == "locked\n"
        command = Path(f"/proc/{holder.pid}/comm").read_text().strip()
        with pytest.raises(DirectoryInUseError) as caught:
            DirLock(str(tmp_path))
        assert str(caught.value) == (
            f"failed to acquire the lock {tmp_path}/.lock: process {holder.pid} ({command}) uses this directory"
        )
        assert caught.value.pid == holder.pid
        assert is_locked(str(tmp_path))
        holder.communicate()
    assert not is_locked(str(tmp_path))


@pytest.mark.full
def test_asking_whether_a_directory_is_locked_does_not_give_our_own_lock_up(tmp_path: Path) -> None:
    assert not is_locked(str(tmp_path))
    lock = DirLock(str(tmp_path))
    assert is_locked(str(tmp_path))
    ask = "import sys; from kstore.log.dirs.dir_lock import is_locked; print(is_locked(sys.argv[1]))"
    other = subprocess.run([sys.executable, "-c", ask, tmp_path], capture_output=True, text=True, check=True)
    assert other.stdout == "True\n"
    lock.release()


@pytest.mark.full
def test_a_forked_child_does_not_have_the_parents_lock_and_cannot_give_it_up(tmp_path: Path) -> None:
    lock = DirLock(str(tmp_path))
    reading, writing = os.pipe()
    child = os.fork()
    if child == 0:
        told = b"nothing"
        try:
            DirLock(str(tmp_path))
        except DirectoryInUseError as error:
            told = b"%d" % (error.pid or 0)
        finally:
            lock.release()
            os.write(writing, told)
            os._exit(0)
    os.close(writing)
    with os.fdopen(reading, "rb") as pipe:
        assert int(pipe.read()) == os.getpid()
    os.waitpid(child, 0)
    with pytest.raises(DirectoryInUseError):
        DirLock(str(tmp_path))
    lock.release()


# The lock of earlier versions.
HOLD_WHOLE_FILE = """
import fcntl, sys
file = open(sys.argv[1], "a")
try:
    fcntl.lockf(file, fcntl.LOCK_EX | fcntl.LOCK_NB)
except OSError:
    print("refused", flush=True)
else:
    print("locked", flush=True)
sys.stdin.read()
"""
NAME_THE_HOLDER = """
import sys
from kstore.errors import DirectoryInUseError
from kstore.log.dirs.dir_lock import DirLock
try:
    DirLock(sys.argv[1])
except DirectoryInUseError as error:
    print(error.pid)
"""


def earlier_version() -> list[str]:
    return [sys.executable, "-c", HOLD_WHOLE_FILE]


def kafka_39() -> list[str]:
    return [*java_command("3.9.1", heap="256m"), "LockHolder"]


def kafka_4() -> list[str]:
    return [*java_command(KAFKA_4, heap="256m"), "LockHolder"]


@pytest.mark.full
@pytest.mark.parametrize(
    "other",
    [
        earlier_version,
        pytest.param(kafka_4, marks=pytest.mark.kafka),
        pytest.param(kafka_39, marks=[pytest.mark.kafka, pytest.mark.slow]),
    ],
)
def test_other_programs_and_kstore_exclude_each_other(tmp_path: Path, other: Callable[[], list[str]]) -> None:
    command = [*other(), str(tmp_path / ".lock")]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as holder:
        assert holder.stdout is not None
        assert holder.stdout.readline() == "locked\n"
        with pytest.raises(DirectoryInUseError) as caught:
            DirLock(str(tmp_path))
        assert caught.value.pid == holder.pid
        holder.communicate()
    lock = DirLock(str(tmp_path))
    for _ in range(2):
        assert subprocess.run(command, input="", capture_output=True, text=True, check=True).stdout == "refused\n"
        (tmp_path / ".lock").read_bytes()  # This releases the POSIX lock.
    lock.release()


@pytest.mark.full
def test_copy_of_the_directory_keeps_the_lock_and_its_process(tmp_path: Path) -> None:
    (data := tmp_path / "data").mkdir()
    lock = DirLock(str(data))
    shutil.copytree(data, tmp_path / "backup")
    other = subprocess.run([sys.executable, "-c", NAME_THE_HOLDER, data], capture_output=True, text=True, check=True)
    assert other.stdout == f"{os.getpid()}\n"
    with pytest.raises(DirectoryInUseError, match="this process"):
        DirLock(str(data.rename(tmp_path / "renamed")))
    lock.release()


FORK_AND_END = """
import os, sys
from kstore.log.dirs.dir_lock import DirLock
lock = DirLock(sys.argv[1])
if not os.fork():
    print("forked", flush=True)
    sys.stdin.read()
os._exit(0)
"""


@pytest.mark.full
def test_forked_child_does_not_keep_the_lock_of_a_parent_that_has_ended(tmp_path: Path) -> None:
    with subprocess.Popen(
        [sys.executable, "-c", FORK_AND_END, tmp_path], stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True
    ) as parent:
        assert parent.stdout is not None
        assert parent.stdout.readline() == "forked\n"
        parent.wait()
        DirLock(str(tmp_path)).release()
