import shutil
import subprocess
import sys
from pathlib import Path

import pytest

from deploy.lab import host


@pytest.mark.program("make")
@pytest.mark.parametrize("change", ["none", "moved", "Python is gone", "Python is too old"])
def test_environment_is_renewed_only_if_it_is_stale(tmp_path, change):
    (clone := tmp_path / "my clone").mkdir()
    for name in ("Makefile", "setup.py", "pyproject.toml", "constraints.txt"):
        shutil.copy2(Path(__file__).parents[2] / name, clone)
    (clone / ".venv/bin").mkdir(parents=True)
    python = clone / ".venv/bin/python"
    if change == "Python is too old":
        python.write_text(f'#!/bin/sh\nexec "{sys.executable}" -c "import sys; sys.version_info = (3, 13); $2"\n')
        python.chmod(0o755)
    else:
        python.symlink_to("/absent" if change == "Python is gone" else sys.executable)
    (clone / ".venv/.created").write_text(f"{clone.resolve()}\n")
    if change == "moved":
        clone = clone.rename(tmp_path / "other")
    plan = subprocess.check_output(["make", "--dry-run", "build"], cwd=clone, text=True)
    assert ("rm -rf .venv" in plan, "-m venv" in plan) == (change != "none",) * 2


def test_lab_refuses_a_path_with_a_space(monkeypatch):
    monkeypatch.setattr(host, "ROOT", Path("/my clone"))
    with pytest.raises(host.LabError, match="'/my clone'"):
        host.check_host()
