"""The systems that kstore is built for."""

import re
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

from deploy.target import GLIBC
from deploy.wheels import BuildError, check_glibc

ROOT = Path(__file__).resolve().parents[2]


@pytest.mark.parametrize("platform", ["freebsd14", "win32"])
def test_setup_names_linux_and_the_image_before_anything_else_fails(platform: str, tmp_path: Path) -> None:
    shutil.copy(ROOT / "setup.py", tmp_path)
    program = f"import sys; sys.platform = {platform!r}; exec(open('setup.py').read())"
    # With -I and -S, Cython and setuptools cannot be imported.
    command = [sys.executable, "-I", "-S", "-c", program]
    done = subprocess.run(command, cwd=tmp_path, capture_output=True, text=True, check=False)
    assert done.returncode == 1
    assert done.stderr.startswith("kstore needs Linux or macOS. On Windows, use WSL")
    assert "docker build -t kstore ." in done.stderr


def test_no_module_needs_a_newer_glibc_than_the_wheels_name() -> None:
    modules = ROOT.glob("kstore/**/*.so")
    needs = {int(minor) for module in modules for minor in re.findall(rb"GLIBC_2\.(\d+)", module.read_bytes())}
    assert max(needs) <= int(GLIBC.removeprefix("2."))


def test_wheel_for_a_newer_glibc_fails_the_build(tmp_path: Path) -> None:
    check_glibc(tmp_path / "kstore-1-cp314-cp314-manylinux_2_26_x86_64.manylinux_2_28_x86_64.whl")
    (wheel := tmp_path / "kstore-1-cp314-cp314-manylinux_2_34_x86_64.whl").touch()
    with pytest.raises(BuildError, match=r"needs glibc 2\.34"):
        check_glibc(wheel)
    assert not wheel.exists()
