"""CPython from conda-forge, for machines whose own Python is too old.

A bundle contains the unchanged packages, and micromamba for its architecture. `install-python` runs that micromamba on
the target machine, without a network. So it is conda's own installer that writes the final path into the libraries.
"""

import json
import shutil
from dataclasses import dataclass
from pathlib import Path

from deploy.target import GLIBC
from deploy.wheels import ROOT, WORK, BuildError, run

PLATFORMS = {"x86_64": "linux-64", "aarch64": "linux-aarch64"}
DIRECTORY = WORK / "conda"
NO_MICROMAMBA = (
    "the command micromamba is missing, which downloads Python from conda-forge. "
    "Install it as https://mamba.readthedocs.io describes"
)


@dataclass(frozen=True)
class Package:
    name: str
    version: str
    licence: str
    file_name: str


def has_micromamba() -> bool:
    return shutil.which("micromamba") is not None


def create(prefix: Path, python: str, architecture: str, *arguments: str) -> list[Package]:
    """Runs `micromamba create` for the latest CPython of a version such as 3.14, and returns the chosen packages."""
    if not has_micromamba():
        raise BuildError(NO_MICROMAMBA)
    command: list[str | Path] = ["micromamba", "create", "--yes", "--json", "--root-prefix", DIRECTORY]
    command += ["--prefix", prefix, "--platform", PLATFORMS[architecture]]
    command += ["--override-channels", "--channel", "conda-forge", *arguments, f"python={python}"]
    command.append(f"python_abi={python}=*_cp{python.replace('.', '')}")  # not the free-threaded build
    output = run(
        command,
        f"micromamba cannot get Python {python} for {architecture} from conda-forge",
        CONDA_OVERRIDE_GLIBC=GLIBC,
        CONDA_PKGS_DIRS=str(DIRECTORY / "pkgs"),
    )
    answer, _ = json.JSONDecoder().raw_decode(output, output.index("{\n"))  # Warnings may come before and after it.
    return [Package(each["name"], each["version"], each["license"], each["fn"]) for each in answer["actions"]["LINK"]]


def find_download(package: Package, architecture: str) -> Path:
    """Returns the package's file in micromamba's cache. Packages of two architectures may have the same file name."""
    found = sorted((DIRECTORY / "pkgs").rglob(package.file_name))
    others = set(PLATFORMS.values()) - {PLATFORMS[architecture]}
    return next(path for path in found if path.parent.name not in others)


def write_installer(python: str, architecture: str, target: Path) -> list[Package]:
    """Writes a directory whose script `install` installs this version of Python, and returns its packages."""
    prefix = DIRECTORY / f"download-{architecture}"
    shutil.rmtree(prefix, ignore_errors=True)
    chosen = create(prefix, python, architecture, "--download-only", "micromamba")
    packages = [each for each in chosen if each.name != "pip"]  # Each virtual environment gets its own.
    (target / "packages").mkdir(parents=True)
    for package in packages:
        file = find_download(package, architecture)
        if package.name == "micromamba":
            unpacked = file.with_name(file.name.removesuffix(".conda").removesuffix(".tar.bz2"))
            shutil.copy(unpacked / "bin/micromamba", target)
            shutil.copytree(unpacked / "info/licenses", target / "micromamba-licenses")
        else:
            shutil.copyfile(file, target / "packages" / file.name)
    shutil.copy(ROOT / "deploy/install-python", target / "install")
    return sorted(packages, key=lambda package: package.name)
