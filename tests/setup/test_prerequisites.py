"""What happens before the compiler starts."""

import os
import re
import shutil
import socket
import subprocess
import sys
import tomllib
import zipfile

import pytest
from packaging.requirements import Requirement

from build_support import jobs, options, prerequisites, tools
from tests.judge.home import REPOSITORY

GIB = 1 << 30


def test_one_message_names_all_missing_packages(monkeypatch, tmp_path):
    monkeypatch.setenv("CC", "no-such-compiler")
    monkeypatch.setattr(prerequisites.sysconfig, "get_paths", lambda: {"include": tmp_path})
    monkeypatch.setitem(sys.modules, "ensurepip", None)
    with pytest.raises(SystemExit, match="no-such-compiler") as refusal:
        prerequisites.check_packages(needs_venv=True)
    assert [line.split(":")[1].strip() for line in refusal.value.code.splitlines()[-3:]] == [
        "apt-get install build-essential python3-dev python3-venv",
        "dnf install gcc python3-devel python3-libs",
        "pacman -S base-devel python",
    ]


def test_compiler_without_c23_is_named(monkeypatch, tmp_path):
    (old := tmp_path / "old-gcc").write_text('#!/bin/sh\ncase "$*" in *-std=c23*) exit 1;; esac\n')
    old.chmod(0o755)
    monkeypatch.setenv("CC", str(old))
    with pytest.raises(SystemExit, match=r"C23, such as GCC 16.*old-gcc"):
        prerequisites.check_packages(needs_venv=False)


@pytest.mark.program("make")
def test_busy_port_is_reported_before_the_build(tmp_path):
    shutil.copy(REPOSITORY / "Makefile", tmp_path)
    shutil.copytree(REPOSITORY / "build_support", tmp_path / "build_support")
    (tmp_path / "python").symlink_to(sys.executable)
    with socket.create_server(("127.0.0.1", 0)) as server:
        port = server.getsockname()[1]
        command = ["make", "run", f"PORT={port}", "PYTHON=./python"]
        done = subprocess.run(command, cwd=tmp_path, capture_output=True, text=True)
    assert re.search(rf"port {port}: Address already in use.* make run PORT=", done.stderr)
    assert done.returncode
    assert not (tmp_path / ".venv").exists()


@pytest.mark.parametrize(
    ("files", "expected"),
    [
        ({}, 16),
        ({"proc/meminfo": "MemAvailable:   2097152 kB"}, 4),
        ({"sys/fs/cgroup/a/b/memory.max": "max", "sys/fs/cgroup/a/memory.max": GIB}, 2),
        ({"sys/fs/cgroup/memory.max": 4 * GIB, "sys/fs/cgroup/memory.stat": f"anon {GIB}"}, 6),
        ({"sys/fs/cgroup/memory/c/memory.limit_in_bytes": GIB // 4}, 1),
    ],
)
def test_jobs_fit_into_memory(monkeypatch, tmp_path, files, expected):
    monkeypatch.setattr(os, "sched_getaffinity", lambda _: range(16))
    machine = {"proc/meminfo": "MemAvailable: 99000000 kB", "proc/self/cgroup": "4:memory:/c\n0::/a/b"}
    for name, text in (machine | files).items():
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).write_text(f"{text}\n")
    assert jobs.count_jobs(tmp_path) == expected


@pytest.mark.extended
def test_only_an_unavailable_pin_is_given_up(monkeypatch, tmp_path, capsys):
    monkeypatch.chdir(tmp_path)
    for name, version in (("kept", 1), ("kept", 2), ("gone", 2)):
        with zipfile.ZipFile(f"{name}-{version}-py3-none-any.whl", "w") as wheel:
            metadata = f"Metadata-Version: 2.1\nName: {name}\nVersion: {version}\n"
            for file, text in {"METADATA": metadata, "WHEEL": "Wheel-Version: 1.0\n", "RECORD": ""}.items():
                wheel.writestr(f"{name}-{version}.dist-info/{file}", text)
    tools.CONSTRAINTS.write_text("gone==1\nkept==1\n")
    assert tools.install(["--no-index", "--find-links=.", "--target=site", "kept", "gone"]) == 0
    assert sorted(os.listdir("site")) == ["gone-2.dist-info", "kept-1.dist-info"]
    assert capsys.readouterr().out.startswith("pip cannot install gone==1 of constraints.txt")


def test_lower_bound_of_each_requirement_is_its_pin(monkeypatch):
    monkeypatch.chdir(REPOSITORY)
    pins = dict(re.findall(r"^(\S+)==(\S+)", tools.CONSTRAINTS.read_text(), re.MULTILINE))
    extras = list(tomllib.loads(tools.PROJECT.read_text())["project"]["optional-dependencies"])
    for wanted in map(Requirement, tools.build_tools() + tools.requirements(extras)):
        lowest = {each.version for each in wanted.specifier if each.operator in (">=", "==", "~=")}
        assert pins.get(wanted.name, "0") in wanted.specifier, "run `make constraints`"
        assert lowest <= {pins[wanted.name]}, f"{wanted}: no test runs with that version; run `make constraints`"
        assert wanted.name != "cython" or "==" in str(wanted), "pip would choose another Cython"


def test_new_pins_become_the_lower_bounds():
    text = """["lz4>=4.3", "kazoo>=2.11,<2.12", "avro[snappy]>=1", "lint~=27.1.0", "other>=3"] 'cython==3.1'"""
    pins = {"lz4": "4.4.5", "kazoo": "2.11.1", "avro": "2", "lint": "27.1.2", "cython": "3.3.2"}
    assert tools.with_bounds(text, pins) == (
        """["lz4>=4.4.5", "kazoo>=2.11.1,<2.12", "avro[snappy]>=2", "lint~=27.1.0", "other>=3"] 'cython==3.3.2'"""
    )


@pytest.mark.parametrize(("of_pip", "of_compiler", "wanted"), [(0, 0, 0), (3, 0, 3), (0, 4, 4)])
def test_packages_are_installed_while_the_compiler_runs(monkeypatch, tmp_path, of_pip, of_compiler, wanted):
    def install(packages):
        if packages == tools.build_tools():
            return 0
        assert "confluent-kafka" in str(packages)
        pipe.write_text("installed")  # It returns only when the compiler reads it.
        return of_pip

    os.mkfifo(pipe := tmp_path / "pipe")
    monkeypatch.chdir(REPOSITORY)
    monkeypatch.setattr(tools, "install", install)
    monkeypatch.setattr(tools, "COMPILE", ["sh", "-c", f'cat "$0"; exit {of_compiler}', str(pipe)])
    assert tools.set_up(["cli"]) == wanted


def test_each_lightly_optimized_module_exists():
    assert [
        name for name in options.LIGHTLY_OPTIMIZED if not (REPOSITORY / f"{name.replace('.', '/')}.pyx").exists()
    ] == []
