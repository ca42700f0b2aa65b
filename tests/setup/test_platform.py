"""The message of setup.py on other systems than Linux."""

import shutil
import subprocess
import sys
from pathlib import Path

import pytest

ROOT = Path(__file__).resolve().parents[2]


@pytest.mark.parametrize("platform", ["darwin", "win32"])
def test_setup_names_linux_and_the_image_before_anything_else_fails(platform: str, tmp_path: Path) -> None:
    shutil.copy(ROOT / "setup.py", tmp_path)
    program = f"import sys; sys.platform = {platform!r}; exec(open('setup.py').read())"
    # With -I and -S, Cython and setuptools cannot be imported.
    command = [sys.executable, "-I", "-S", "-c", program]
    done = subprocess.run(command, cwd=tmp_path, capture_output=True, text=True, check=False)
    assert done.returncode == 1
    assert done.stderr.startswith("kstore needs Linux.")
    assert "docker build -t kstore ." in done.stderr
