"""The script that installs a bundle's Python, when it cannot. `make wheel-test` and the lab run it to its end."""

import shutil
import subprocess
from pathlib import Path

import pytest

pytestmark = pytest.mark.linux


def install(directory: Path) -> subprocess.CompletedProcess[str]:
    """Installs in `directory`/opt/python, with a micromamba that fails after it has made that directory."""
    source = directory / "bundle"
    source.mkdir()
    shutil.copy(Path(__file__).parents[2] / "deploy/install-python", source / "install")
    (source / "micromamba").write_text("#!/bin/sh\nmkdir opt/python\necho the disk is full >&2\nexit 1\n")
    return subprocess.run(["sh", source / "install", "opt/python"], cwd=directory, capture_output=True, text=True)


def test_existing_directory_is_kept(tmp_path: Path) -> None:
    (kept := tmp_path / "opt/python/kept").mkdir(parents=True)
    done = install(tmp_path)
    assert done.returncode == 1
    assert "opt/python exists" in done.stderr
    assert kept.exists()


def test_failed_installation_leaves_nothing(tmp_path: Path) -> None:
    done = install(tmp_path)
    assert (done.returncode, done.stderr) == (1, "the disk is full\n")
    assert list((tmp_path / "opt").iterdir()) == []
