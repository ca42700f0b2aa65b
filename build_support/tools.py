"""Installs Python packages for `make` in the versions of constraints.txt, so that a new tool breaks no old commit.

    python -m build_support.tools set-up [EXTRA ...]    installs kstore's dependencies while the native modules compile
    python -m build_support.tools install EXTRA ...
    python -m build_support.tools renew                 pins the newest versions

The tests run only with the pinned versions, so those are also the lower bounds in pyproject.toml. pip does not read
constraints.txt when it builds kstore for a user, so Cython is pinned in pyproject.toml too.
"""

import re
import subprocess
import sys
import tempfile
import tomllib
from pathlib import Path

PROJECT = Path("pyproject.toml")
CONSTRAINTS = Path("constraints.txt")
HEADER = "# The versions that `make` installs. `make constraints` renews this file.\n"
PIP_INSTALL = [sys.executable, "-m", "pip", "install", "--disable-pip-version-check"]
# A requirement in quotes, up to the version of its lower bound or its pin.
BOUND = re.compile(r"""["'](?P<name>[\w-]+)(\[[\w,]+\])?[>=]=(?P<version>\d[\w.]*)""")
COMPILE = [sys.executable, "setup.py", "--quiet", "build_ext", "--inplace"]


def build_tools() -> list[str]:
    return list(tomllib.loads(PROJECT.read_text())["build-system"]["requires"])


def requirements(extras: list[str]) -> list[str]:
    """kstore's dependencies, and those of these extras."""
    project = tomllib.loads(PROJECT.read_text())["project"]
    return [*project["dependencies"], *(each for extra in extras for each in project["optional-dependencies"][extra])]


def install(packages: list[str]) -> int:
    """Gives up the pins that pip names in its error, or all of them if it names none."""
    pins = [line for line in CONSTRAINTS.read_text().splitlines() if "==" in line]
    while pins:
        with tempfile.NamedTemporaryFile("w") as file:
            print(*pins, sep="\n", file=file, flush=True)
            done = subprocess.run([*PIP_INSTALL, "--constraint", file.name, *packages], capture_output=True, text=True)
        if not done.returncode:
            return 0
        named = re.findall(r"(?:\(constraint\)|distribution found for) ([^\s;]+)", (done.stdout + done.stderr).lower())
        failed = [pin for pin in pins if pin.split()[0] in named]
        what = ", ".join(pin.split()[0] for pin in failed) or "the versions"
        print(f"pip cannot install {what} of {CONSTRAINTS} here, so it now takes what is available.", flush=True)
        pins = [pin for pin in pins if failed and pin not in failed]
    return subprocess.run([*PIP_INSTALL, "--quiet", *packages]).returncode


def set_up(extras: list[str]) -> int:
    """Installs the build tools, and then the other packages while the compiler runs. Returns the exit status."""
    if status := install(build_tools()):
        return status
    with subprocess.Popen(COMPILE) as compiler:
        if status := install(requirements(extras)):
            print("pip has failed. The compiler continues, so that the next attempt can use its work.", flush=True)
    return status or compiler.returncode


def renew() -> None:
    """Pins the newest versions, and raises the bounds to them. uv resolves them for all Pythons and systems at once."""
    project = tomllib.loads(PROJECT.read_text())["project"]
    wanted = "\n".join(build_tools() + requirements(list(project["optional-dependencies"])))
    subprocess.run([*PIP_INSTALL, "--quiet", "--upgrade", "uv"], check=True)
    command = [sys.executable, "-m", "uv", "pip", "compile", "-", "--universal", "--no-header", "--no-annotate"]
    command += ["--python-version", project["requires-python"].removeprefix(">=")]
    pins = subprocess.check_output(command, input=wanted.replace("==", ">="), text=True)
    CONSTRAINTS.write_text(HEADER + pins)
    versions = dict(re.findall(r"^(\S+)==(\S+)", pins, re.MULTILINE))
    for file in (PROJECT, Path("Dockerfile")):
        file.write_text(with_bounds(file.read_text(), versions))


def with_bounds(text: str, versions: dict[str, str]) -> str:
    """Replaces the lower bound or the pin of each of these packages by its version."""
    return BOUND.sub(
        lambda found: found[0].removesuffix(found["version"]) + versions.get(found["name"], found["version"]), text
    )


if __name__ == "__main__":
    match sys.argv[1:]:
        case ["set-up", *extras]:
            sys.exit(set_up(extras))
        case ["install", *extras]:
            sys.exit(install(requirements(extras)))
        case ["renew"]:
            renew()
        case _:
            sys.exit(__doc__)
