"""Wheels and bundles, as a machine without a compiler installs them: `make wheel-test`.

The build takes minutes, unless `dist` already has the wheels of this version.
"""

import json
import os
import platform
import re
import shlex
import subprocess
import sys
import sysconfig
import zipfile
from importlib.metadata import distributions
from pathlib import Path

import pytest

from deploy.bundle import bundle
from deploy.target import ARCHITECTURES
from deploy.wheels import build, parse_arguments
from tests.docs.test_readme import blocks, commands
from tests.judge.kstore import KstoreServer
from tests.lab.fast_tls import SCRIPT, check_openssl
from tests.setup.emulation import emulated_python

pytestmark = [pytest.mark.slow, pytest.mark.timeout(1800)]

MACHINES = {"x86_64": "X86-64", "aarch64": "AArch64"}
PARTS_OF_GLIBC = {"libc.so.6", "libm.so.6", "ld-linux-aarch64.so.1", "ld-linux-x86-64.so.2"}


class InstalledServer(KstoreServer):
    """The command `kstore-server` of a virtual environment."""

    def __init__(self, environment: Path, directory: Path) -> None:
        super().__init__(directory, environment=isolated(environment))
        self.program = environment / "bin/kstore-server"

    def command(self) -> list[str]:
        return [str(self.program), *super().command()[3:]]

    def start(self, timeout: float = 300) -> None:
        """Waits longer, because an emulated Python compiles its modules slowly."""
        super().start(timeout)


def isolated(environment: Path) -> dict[str, str]:
    """Variables of a machine without a compiler and without this repository's modules."""
    return {"PATH": str(environment / "bin"), "PYTHONPATH": "", "PIP_FIND_LINKS": "", "CC": "no-compiler"}


def run(environment: Path, *command: str | Path, text: str = "") -> str:
    done = subprocess.run(
        [environment / "bin" / command[0], *command[1:]],
        input=text, stdout=subprocess.PIPE, text=True, env=os.environ | isolated(environment), check=True, timeout=600,
    )  # fmt: skip
    return done.stdout


@pytest.fixture(scope="module")
def wheels() -> dict[str, Path]:
    """The wheel of each architecture for this Python."""
    built = build(parse_arguments(["--python", sys.executable]))
    return dict(zip(ARCHITECTURES, built, strict=True))


@pytest.fixture
def empty_environment(tmp_path: Path) -> Path:
    subprocess.run([sys.executable, "-m", "venv", tmp_path / "environment"], check=True)
    return tmp_path / "environment"


def check_broker(environment: Path, directory: Path, version: str) -> None:
    assert run(environment, "kstore-server", "--version") == f"kstore-server {version}\n"
    with InstalledServer(environment, directory) as server:
        run(environment, "kstore", "produce", "-b", server.bootstrap, "greetings", text="hello\n")
        read = run(environment, "kstore", "consume", "-b", server.bootstrap, "greetings", "--exit-at-end")
    assert read == "hello\n"


def version_of(wheel: Path) -> str:
    return wheel.name.split("-")[1]


def test_wheel_installs_without_a_compiler(wheels: dict[str, Path], empty_environment: Path, tmp_path: Path) -> None:
    wheel = wheels[platform.machine()]
    run(empty_environment, "pip", "install", "--quiet", "--only-binary", ":all:", f"{wheel}[cli]")
    check_broker(empty_environment, tmp_path / "data", version_of(wheel))


def test_bundle_installs_with_its_python_without_a_network(wheels: dict[str, Path], tmp_path: Path) -> None:
    wheel = wheels[platform.machine()]
    directory = bundle(wheel)
    script = "\n".join(re.findall(r"^    (.+)", (directory / "INSTALL.txt").read_text(), re.MULTILINE))
    variables = {"PATH": "/usr/bin:/bin", "CC": "no-compiler"}
    subprocess.run(["sh", "-ec", script.replace("/opt/", f"{tmp_path}/")], cwd=directory, env=variables, check=True)
    check_broker(tmp_path / "kstore", tmp_path / "data", version_of(wheel))
    check_openssl(run(tmp_path / "kstore", "python", "-I", "-", text=SCRIPT))


def test_bundle_of_the_other_architecture_runs_under_qemu(wheels: dict[str, Path], tmp_path: Path) -> None:
    (other,) = set(ARCHITECTURES) - {platform.machine()}
    wheel = wheels[other]
    directory = bundle(wheel)
    assert MACHINES[other] in subprocess.check_output(["readelf", "-h", directory / "python/micromamba"], text=True)
    python = emulated_python(directory, tmp_path / "python", other, platform.machine())
    environment = tmp_path / "environment"
    # pip of this machine would refuse the wheels, and they need nothing but unpacking.
    for each in directory.glob("*.whl"):
        with zipfile.ZipFile(each) as opened:
            opened.extractall(environment)
    (environment / "bin").mkdir()
    (installed,) = distributions(name="kstore", path=[str(environment)])
    for entry in installed.entry_points.select(group="console_scripts"):
        code = f"import sys, {entry.module}; sys.exit({entry.module}.{entry.attr}())"
        script = environment / "bin" / entry.name
        script.write_text(f'#!/bin/sh\ncd {environment} && exec {shlex.join([*python, "-S", "-c", code])} "$@"\n')
        script.chmod(0o755)
    check_broker(environment, tmp_path / "data", version_of(wheel))
    check_readme(environment, python, tmp_path)
    assert json.loads(subprocess.check_output([*python, "-S", "-c", SCRIPT], cwd=environment))["has_direct_calls"]


def check_readme(environment: Path, python: list[str], directory: Path) -> None:
    """Its first examples: the commands, the library and the test."""
    pure = ["--platform", "any", "--only-binary", ":all:", "--target", str(environment)]
    subprocess.run([sys.executable, "-m", "pip", "install", "--quiet", *pure, "pytest"], check=True)
    with InstalledServer(environment, directory / "readme") as server:
        for command, shown in commands(blocks("console")[0]):
            variables = isolated(environment) | {"KSTORE_BOOTSTRAP_SERVER": server.bootstrap}
            output = subprocess.check_output(["/bin/sh", "-c", command], env=variables, stderr=subprocess.STDOUT)
            assert output.decode() == shown
    library, test = blocks("python")[:2]
    (directory / "test_order.py").write_text(test)
    for words in (["-c", library], ["-m", "pytest", "-q", "test_order.py"]):
        subprocess.run([*python, "-S", *words], cwd=directory, env={"PYTHONPATH": str(environment)}, check=True)


@pytest.mark.parametrize("architecture", ARCHITECTURES)
def test_modules_need_only_the_c_library(wheels: dict[str, Path], architecture: str, tmp_path: Path) -> None:
    with zipfile.ZipFile(wheels[architecture]) as opened:
        opened.extractall(tmp_path)
    modules = list(tmp_path.glob("kstore/**/*.so"))
    suffix = sysconfig.get_config_var("EXT_SUFFIX").replace(platform.machine(), architecture)
    assert {module.name.partition(".")[2] for module in modules} - {"abi3.so"} == {suffix[1:]}
    for module in modules:
        shown = subprocess.run(["readelf", "-hdW", module], capture_output=True, text=True, check=True).stdout
        assert MACHINES[architecture] in shown
        assert re.findall(r"\((?:RUNPATH|RPATH)\).*", shown) == []
        assert set(re.findall(r"Shared library: \[(.+)\]", shown)) <= PARTS_OF_GLIBC
