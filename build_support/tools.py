"""Installs Python packages for `make` in the versions of constraints.txt, so that a new tool breaks no old commit.

    python -m build_support.tools install [EXTRA ...]   without an extra: the build tools and kstore's dependencies
    python -m build_support.tools renew                 pins the newest versions

pip does not read that file when it builds kstore for a user. So the pinned Cython is also the upper bound in
pyproject.toml. `make` and pip then choose the same Cython, even from an index that only has older ones.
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
CYTHON_BOUND = re.compile(r"(cython>=[\d.]+),<=[\d.]+")


def requirements(extras: list[str]) -> list[str]:
    settings = tomllib.loads(PROJECT.read_text())
    if extras:
        return [each for extra in extras for each in settings["project"]["optional-dependencies"][extra]]
    return ["pip>=23", *settings["build-system"]["requires"], *settings["project"]["dependencies"]]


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


def renew() -> None:
    """uv resolves the versions for all Pythons and systems at once, which pip cannot do."""
    project = tomllib.loads(PROJECT.read_text())["project"]
    wanted = "\n".join(requirements([]) + requirements(list(project["optional-dependencies"])))
    subprocess.run([*PIP_INSTALL, "--quiet", "--upgrade", "uv"], check=True)
    command = [sys.executable, "-m", "uv", "pip", "compile", "-", "--universal", "--no-header", "--no-annotate"]
    command += ["--python-version", project["requires-python"].removeprefix(">=")]
    pins = subprocess.check_output(command, input=CYTHON_BOUND.sub(r"\1", wanted), text=True)
    (cython,) = re.findall(r"^cython==(\S+)", pins, re.MULTILINE)
    CONSTRAINTS.write_text(HEADER + pins)
    for file in (PROJECT, Path("Dockerfile")):
        file.write_text(CYTHON_BOUND.sub(rf"\1,<={cython}", file.read_text()))


if __name__ == "__main__":
    match sys.argv[1:]:
        case ["install", *extras]:
            sys.exit(install(requirements(extras)))
        case ["renew"]:
            renew()
        case _:
            sys.exit(__doc__)
