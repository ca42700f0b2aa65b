"""Builds wheels of kstore in `dist`, for each CPython of this machine and for x86-64 and arm64.

    python3 -m deploy.wheels [--python 3.14] [--python /opt/python/bin/python3] [--architecture x86_64]

The machine's own compiler builds for its own architecture. `zig cc` (package ziglang) builds for the other one, because
it contains glibc for every architecture. auditwheel finds the oldest glibc that a wheel works with, and names the wheel
after it (manylinux_2_26_x86_64). The build fails if that is newer than 2.28.

`build/wheels` has the tools, one environment for each Python, and the source. The source is unpacked from an sdist, so
that no file of an earlier build gets into a wheel.
"""

import argparse
import os
import platform
import re
import shutil
import subprocess
import sys
import tomllib
from collections.abc import Sequence
from pathlib import Path

from deploy.interpreters import OLDEST_NAME, Interpreter, UnusableError, find_interpreters, inspect
from deploy.target import ARCHITECTURES, GLIBC, Target

ROOT = Path(__file__).resolve().parents[1]
WORK = ROOT / "build/wheels"
DIST = ROOT / "dist"
TOOLS = WORK / "tools"


class BuildError(Exception):
    """No wheel can be built; the message says what is missing."""


def say(message: str) -> None:
    print(f"wheels: {message}", flush=True)


def run(command: Sequence[str | Path], failure: str, directory: Path = ROOT, **variables: str) -> str:
    """Runs a quiet command and returns its output, which is shown when the command fails."""
    done = subprocess.run(
        command, cwd=directory, env=os.environ | variables, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True
    )
    if done.returncode:
        raise BuildError(f"{failure}\n{done.stdout[-4000:]}")
    return done.stdout


def python_of(environment: Path) -> Path:
    return environment / "bin/python"


def is_complete(environment: Path) -> bool:
    """False after an interrupted installation, and when the interpreter was removed."""
    return (environment / ".installed").exists() and python_of(environment).exists()


def pip(python: Path, *arguments: str | Path, failure: str) -> str:
    """pip of the tools, for any environment: Debian's Python has none of its own."""
    command = [python_of(TOOLS), "-m", "pip", "--disable-pip-version-check", "--python", python, *arguments]
    return run(command, failure)


def install(environment: Path, packages: Sequence[str]) -> None:
    done = environment / ".installed"
    wanted = "\n".join(packages)
    if done.exists() and done.read_text() == wanted:
        return
    say(f"installing {' '.join(packages)}")
    pip(python_of(environment), "install", "--quiet", *packages, failure=f"pip cannot install {' '.join(packages)}")
    done.write_text(wanted)


def prepare_tools(targets: Sequence[Target]) -> None:
    if not is_complete(TOOLS):
        run([sys.executable, "-m", "venv", "--clear", TOOLS], f"{sys.executable} cannot make a virtual environment")
        run([python_of(TOOLS), "-m", "pip", "install", "--quiet", "--upgrade", "pip"], "no package index gives pip")
    cross_compiler = ["ziglang>=0.13"] if any(target.is_foreign for target in targets) else []
    install(TOOLS, ["auditwheel>=6.2", "patchelf>=0.17", *cross_compiler])


def prepare_python(interpreter: Interpreter) -> Path:
    """An environment with what the build of kstore needs."""
    environment = WORK / interpreter.tag
    if not is_complete(environment):
        command: list[str | Path] = [interpreter.path, "-m", "venv", "--clear", "--without-pip", environment]
        run(command, f"{interpreter.path} cannot make a virtual environment")
    required = tomllib.loads((ROOT / "pyproject.toml").read_text())["build-system"]["requires"]
    install(environment, required)
    return environment


def call_backend(python: Path, source: Path, hook: str, target_directory: Path, **variables: str) -> Path:
    """Calls a hook of PEP 517 and returns the file that it built."""
    target_directory.mkdir(parents=True, exist_ok=True)
    code = f"import sys; from setuptools import build_meta; print(build_meta.{hook}(sys.argv.pop()))"
    output = run([python, "-c", code, target_directory], f"{hook} failed", source, **variables)
    return target_directory / output.splitlines()[-1]


def names_commit(version: str) -> bool:
    """False without git, and for a release, whose commit may be amended: different sources have that version."""
    return "+g" in version


def unpack_source(python: Path) -> Path:
    """The files of an sdist, in a new directory."""
    archive = call_backend(python, ROOT, "build_sdist", WORK / "sdist")
    name = archive.name.removesuffix(".tar.gz")
    source, staging = WORK / "source", WORK / "unpacked"
    if not (source / name).exists() or not names_commit(name):
        shutil.rmtree(staging, ignore_errors=True)
        shutil.unpack_archive(archive, staging)
        if (ROOT / "build/cython").exists():  # C files that are still current save a minute
            shutil.copytree(ROOT / "build/cython", staging / name / "build/cython")
        shutil.rmtree(source, ignore_errors=True)
        staging.rename(source)
    return source / name


def build_wheel(interpreter: Interpreter, target: Target, source: Path) -> Path:
    """The wheel in `dist`, built unless it is there: its name contains the version of the source."""
    version = source.name.removeprefix("kstore-")
    pattern = f"kstore-{version}-{interpreter.tag}-{interpreter.tag}-manylinux*_{target.architecture}.whl"
    if names_commit(version) and (there := sorted(DIST.glob(pattern))):
        return there[0]
    environment = WORK / interpreter.tag
    unchecked = WORK / "unchecked"
    variables = target.build_variables(interpreter, TOOLS, WORK)
    wheel = call_backend(python_of(environment), source, "build_wheel", unchecked, **variables)
    path = f"{TOOLS / 'bin'}:{os.environ['PATH']}"  # auditwheel looks for patchelf there
    command: list[str | Path] = [TOOLS / "bin/auditwheel", "repair", "--wheel-dir", DIST, wheel]
    run(command, f"auditwheel refuses {wheel.name}", PATH=path)
    wheel.unlink()
    return check_glibc(next(DIST.glob(pattern)))


def check_glibc(wheel: Path) -> Path:
    """auditwheel takes a limit only for the architecture of this machine, so the name that it has given is checked."""
    minor = min(map(int, re.findall(r"manylinux_2_(\d+)", wheel.name)))
    if minor > int(GLIBC.removeprefix("2.")):
        wheel.unlink()
        raise BuildError(f"{wheel.name} needs glibc 2.{minor}, but has to work with {GLIBC}")
    return wheel


def inspect_wanted(word: str) -> Interpreter:
    try:
        return inspect(Path(shutil.which(word) or word))
    except UnusableError as error:
        raise BuildError(f"--python {word}: {error}") from None


def choose_interpreters(wanted: Sequence[str]) -> list[Interpreter]:
    """The interpreters with these versions or paths; all without any."""
    found, unusable = find_interpreters()
    for path, reason in unusable.items():
        say(f"not used: {path}: {reason}")
    if wanted:
        by_name = {interpreter.name: interpreter for interpreter in found}
        found = [by_name.get(word) or inspect_wanted(word) for word in wanted]
    if not found:
        raise BuildError(f"found no CPython {OLDEST_NAME} or newer with headers: name one with --python")
    return found


def make_parser(program: str, description: str) -> argparse.ArgumentParser:
    parser = argparse.ArgumentParser(prog=program, description=description)
    parser.add_argument("--python", action="append", default=[], metavar="VERSION|PATH", help="not all that are found")
    parser.add_argument("--architecture", action="append", choices=ARCHITECTURES, help="not all")
    return parser


def parse_arguments(arguments: Sequence[str] | None) -> argparse.Namespace:
    return make_parser("deploy.wheels", "Builds wheels of kstore in `dist`.").parse_args(arguments)


def build(options: argparse.Namespace) -> list[Path]:
    targets = [Target(name) for name in options.architecture or ARCHITECTURES]
    interpreters = choose_interpreters(options.python)
    for interpreter in interpreters:
        say(f"Python {interpreter.name}: {interpreter.path}")
    compiler = os.environ.get("CC", "cc").split()[0]
    if any(not target.is_foreign for target in targets) and shutil.which(compiler) is None:
        raise BuildError(f"no C compiler ({compiler}): apt-get install build-essential")
    prepare_tools(targets)
    for interpreter in interpreters:
        prepare_python(interpreter)
    source = unpack_source(python_of(WORK / interpreters[0].tag))
    if source.name.endswith("+unknown"):
        say("git does not know this directory, so pip cannot tell these wheels from later ones")
    wheels = []
    for interpreter in interpreters:
        for target in targets:
            wheels.append(build_wheel(interpreter, target, source))
            say(f"{wheels[-1].relative_to(ROOT)} ({wheels[-1].stat().st_size / 1e6:.1f} MB)")
    return wheels


def main(arguments: Sequence[str] | None = None) -> int:
    options = parse_arguments(arguments)
    if sys.platform != "linux" or platform.machine() not in ARCHITECTURES:
        print("wheels: only Linux on x86-64 or arm64 builds wheels", file=sys.stderr)
        return 1
    try:
        build(options)
    except BuildError as error:
        print(f"wheels: {error}", file=sys.stderr)
        return 1
    return 0


if __name__ == "__main__":
    sys.exit(main())
