"""The bundles that the lab installs: of the source directory, and of an earlier commit."""

import platform
import shutil
import subprocess
from pathlib import Path

from deploy import bundle, conda, wheels
from deploy.interpreters import OLDEST_NAME, Interpreter
from deploy.lab.host import CACHE, ROOT, LabError, lock, run, say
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


def current_bundle() -> Path:
    """Returns the bundle of the source directory, with its Python. It is built unless `dist` has it."""
    for built in sorted(wheels.DIST.glob(name_pattern(OLDEST_NAME)), reverse=True):
        if (built / "python").exists() and has_current_source(version_of(built)):
            return built
    if not conda.has_micromamba():
        raise LabError(conda.NO_MICROMAMBA)
    (wheel,) = wheels.build(wheels.parse_arguments([f"--architecture={platform.machine()}", f"--python={OLDEST_NAME}"]))
    return bundle.bundle(wheel)


def earlier_bundle(commit: str, python: str) -> Path:
    """Returns a bundle of the commit for the Python of a Debian release. It is built once, and stays in the cache."""
    directory = CACHE / f"kstore-{commit}"
    with lock(directory):
        return next(directory.glob(name_pattern(python)), None) or build_commit(commit, python, directory)


def install_interpreter(python: str) -> Interpreter:
    """Installs conda-forge's build of this version in `build`. A wheel that it builds also works with Debian's."""
    prefix = conda.DIRECTORY / f"python{python}"
    shutil.rmtree(prefix, ignore_errors=True)
    conda.create(prefix, python, platform.machine())
    major, minor = map(int, python.split("."))
    return Interpreter(prefix / f"bin/python{python}", (major, minor))


def build_commit(commit: str, python: str, directory: Path) -> Path:
    say(f"building commit {commit} for Python {python}")
    target = Target(platform.machine())
    interpreter = install_interpreter(python)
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
