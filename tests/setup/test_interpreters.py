"""Which interpreters `make wheels` uses, and its messages when something is missing."""

import json
import platform
import sys
from pathlib import Path

import pytest

from deploy import bundle, wheels
from deploy.interpreters import UnusableError, find_interpreters, inspect

PYTHON_314 = {"implementation": "cpython", "version": [3, 14], "is_release": True, "is_free_threaded": False}
NATIVE = ("--architecture", platform.machine())


def fake_python(path: Path, **answer: object) -> Path:
    """A program that answers like an interpreter, or fails without an answer."""
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_text(f"#!/bin/sh\necho '{json.dumps(answer)}'\nexit {0 if answer else 127}\n")
    path.chmod(0o755)
    return path


@pytest.fixture
def machine(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """A directory that is PATH, beside the interpreters of pyenv and uv."""
    monkeypatch.setenv("PATH", str(tmp_path / "bin"))
    monkeypatch.setenv("PYENV_ROOT", str(tmp_path / "pyenv"))
    monkeypatch.setenv("UV_PYTHON_INSTALL_DIR", str(tmp_path / "uv"))
    monkeypatch.setattr(sys, "executable", str(tmp_path / "running/bin/python3"))
    return tmp_path


def test_each_version_is_found_once(machine: Path) -> None:
    ours = fake_python(machine / "bin/python3.14", **PYTHON_314, header="/Python.h")
    fake_python(machine / "bin/python3.13", **PYTHON_314 | {"version": [3, 13]}, header="/Python.h")
    fake_python(machine / "bin/python3.15")
    fake_python(machine / "pyenv/versions/3.14.1/bin/python3.14", **PYTHON_314, header="/Python.h")
    new = fake_python(machine / "uv/3.16/bin/python3.16", **PYTHON_314 | {"version": [3, 16]}, header="/Python.h")
    found, unusable = find_interpreters()
    assert [(interpreter.tag, interpreter.path) for interpreter in found] == [("cp314", ours), ("cp316", new)]
    assert unusable == {machine / "bin/python3.15": "does not start"}


def test_running_python_is_found_outside_of_path(machine: Path) -> None:
    running = fake_python(machine / "running/bin/python3.14", **PYTHON_314, header="/Python.h")
    assert [interpreter.path for interpreter in find_interpreters()[0]] == [running]


@pytest.mark.parametrize(
    ("answer", "reason"),
    [
        ({"header": None}, "no Python.h"),
        ({"header": "/Python.h", "is_free_threaded": True}, "GIL"),
        ({"header": "/Python.h", "version": [3, 13]}, "older than Python 3.14"),
    ],
)
def test_unusable_interpreter_gives_the_reason(tmp_path: Path, answer: dict[str, object], reason: str) -> None:
    with pytest.raises(UnusableError, match=reason):
        inspect(fake_python(tmp_path / "python", **PYTHON_314 | answer))


def test_missing_compiler_is_reported(monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]) -> None:
    monkeypatch.setenv("CC", "no-such-compiler")
    assert wheels.main(["--python", sys.executable, *NATIVE]) == 1
    assert "wheels: no C compiler (no-such-compiler): apt-get install build-essential\n" in capsys.readouterr().err


def test_missing_python_is_reported(capsys: pytest.CaptureFixture[str]) -> None:
    assert wheels.main(["--python", "3.99", *NATIVE]) == 1
    assert "wheels: --python 3.99: " in capsys.readouterr().err


@pytest.mark.usefixtures("machine")
def test_missing_micromamba_is_reported_before_the_build(capsys: pytest.CaptureFixture[str]) -> None:
    assert bundle.main([]) == 1
    message = capsys.readouterr().err
    assert message.startswith("bundle: the command micromamba is missing")
    assert "make bundle ONLY=--without-python" in message
