"""Other users, for tests that run as root."""

import importlib
import multiprocessing
import os
import pkgutil
import shutil
import tempfile
from pathlib import Path

import pytest

SERVICE, COLLEAGUE, GROUP = 61001, 61002, 61000

needs_root = pytest.mark.skipif(os.geteuid() != 0, reason="only root can act as other users")


@pytest.fixture
def home():
    """A directory of the service. Other users cannot reach `tmp_path`."""
    os.chown(path := tempfile.mkdtemp(prefix="kstore-users-"), SERVICE, SERVICE)
    os.chmod(path, 0o755)
    yield Path(path)
    shutil.rmtree(path)


def become(user: int) -> None:
    """Loads the library first, because the user may have no right to read it."""
    for module in pkgutil.walk_packages(importlib.import_module("kstore.embedded").__path__, "kstore.embedded."):
        importlib.import_module(module.name)
    importlib.import_module("kstore.log.storage.scratch_file")
    os.setgroups([GROUP])
    os.setgid(user)
    os.setuid(user)


def run_as(user: int, work) -> None:
    child = multiprocessing.get_context("fork").Process(target=lambda: (become(user), work()))
    child.start()
    child.join()
    assert child.exitcode == 0


def rights_in(directory: Path) -> set[tuple[int, int, int]]:
    """Owner, group and mode of all files and directories below it."""
    return {(each.st_uid, each.st_gid, each.st_mode & 0o777) for each in map(Path.lstat, directory.rglob("*"))}
