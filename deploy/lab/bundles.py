"""The bundles that the lab installs: of the source directory, and of an earlier commit."""

import platform
import shutil
import subprocess
from pathlib import Path

from deploy import bundle, wheels
from deploy.lab.host import CACHE, ROOT, lock, run, say
from deploy.target import Target

PACKAGED = ("kstore", "src", "build_support", "setup.py", "pyproject.toml")  # as in setup.py


def name_pattern(python: str) -> str:
    return f"kstore-*-cp{python.replace('.', '')}-{platform.machine()}"


def version_of(directory: Path) -> str:
    return directory.name.split("-")[1]


def has_current_source(version: str) -> bool:
    """True if no packaged file has changed since the commit of this version. Playbooks and tests may have."""
    commit = version.partition("+g")[2]
    if not commit.isalnum() or run("git", "status", "--porcelain", "--", *PACKAGED):
        return False
    compare = ["git", "diff", "--quiet", commit, "--", *PACKAGED]
    return subprocess.run(compare, cwd=ROOT, capture_output=True).returncode == 0


def current_bundles(pythons: list[str]) -> list[Path]:
    """One bundle for each Python, all of the same version."""
    built = [{version_of(each): each for each in wheels.DIST.glob(name_pattern(python))} for python in pythons]
    for version in sorted(built[0], reverse=True):
        if all(version in each for each in built) and has_current_source(version):
            return [each[version] for each in built]
    arguments = [f"--architecture={platform.machine()}", *(f"--python={python}" for python in pythons)]
    return [bundle.bundle(wheel) for wheel in wheels.build(wheels.parse_arguments(arguments))]


def earlier_bundle(commit: str, python: str) -> Path:
    """Built with the present tools, because the commit may have none. It stays in the cache."""
    directory = CACHE / f"kstore-{commit}"
    with lock(directory):
        return next(directory.glob(name_pattern(python)), None) or build_commit(commit, python, directory)


def build_commit(commit: str, python: str, directory: Path) -> Path:
    say(f"building commit {commit} for Python {python}")
    target = Target(platform.machine())
    (interpreter,) = wheels.choose_interpreters([python])
    wheels.prepare_tools([target])
    builder = wheels.python_of(wheels.prepare_python(interpreter))
    run("git", "archive", "--prefix=source/", "--output", directory / "source.tar", commit)
    run("tar", "--extract", "--file", "source.tar", directory=directory)
    variables = target.build_variables(interpreter, wheels.TOOLS, wheels.WORK)
    wheel = wheels.call_backend(builder, directory / "source", "build_wheel", directory, **variables)
    staging = directory / "staging"
    shutil.rmtree(staging, ignore_errors=True)
    accepted = [f"linux_{target.architecture}", *bundle.platforms(target.architecture, bundle.GLIBC_MINOR)]
    bundle.download(wheel, builder, accepted, staging)
    return staging.rename(directory / name_pattern(python).replace("*", version_of(wheel)))
