"""Writes directories that install kstore on a machine without a network, one for each wheel of `deploy.wheels`.

    python3 -m deploy.bundle [--without-python] [the options of deploy.wheels]

Each has the wheel, all packages that kstore and its extras need, an installer for Python (`deploy.conda`), INSTALL.txt,
LICENSES.txt and the unit for systemd.
"""

import argparse
import re
import shutil
import sys
import zipfile
from collections.abc import Sequence
from email import message_from_bytes
from pathlib import Path

from deploy import conda
from deploy.wheels import DIST, ROOT, WORK, BuildError, build, make_parser, pip, python_of, say

EXTRAS = "cli,console,oauth,s3,sasl"
SOURCE_ONLY = "pure-sasl"  # Python without C, but its index has no wheel
GLIBC_MINOR = 28  # of glibc 2: packages of others may need this one
WITHOUT_PYTHON = "If your machines have the right Python, run `make bundle ONLY=--without-python` instead"

INSTALL = """\
kstore {version} for CPython {python} on Linux, {architecture}, glibc {glibc} or newer.
It needs neither a network nor a compiler. In this directory:

{first_steps}
    /opt/kstore/bin/pip install --no-index --find-links . --upgrade 'kstore[{extras}]'
    /opt/kstore/bin/kstore-server --version

To upgrade, stop the broker, move {directories} away, and run all commands again.
"""
WITH_BUNDLED_PYTHON = """\
    sh python/install /opt/kstore-python    # unless you have a Python {python}, which you then name in the next line
    /opt/kstore-python/bin/python{python} -m venv /opt/kstore"""
WITH_OWN_PYTHON = "    python{python} -m venv /opt/kstore"

WHEEL_NAME = re.compile(
    r"kstore-(?P<version>.+)-(?P<tag>cp3\d+)-cp3\d+-.*manylinux_2_(?P<glibc>\d+)_(?P<architecture>\w+)\.whl"
)


def platforms(architecture: str, glibc_minor: int) -> list[str]:
    """The platform tags that a machine with this glibc accepts."""
    return [f"manylinux_2_{minor}_{architecture}" for minor in range(glibc_minor, 4, -1)] + [
        f"manylinux2014_{architecture}"
    ]


def download(wheel: Path, python: Path, accepted: Sequence[str], target: Path) -> None:
    """Copies the wheel and downloads all packages that it needs.

    `python` has the version of the bundle, because pip compares conditions like python_version with its own.
    """
    pure = WORK / "pure"
    options: list[str | Path] = ["--quiet", "--only-binary", ":all:", "--find-links", pure, "--dest", target]
    for platform in accepted:
        options += ["--platform", platform]
    failure = f"no bundle for {wheel.name}: pip cannot download a wheel of each package (lz4 has none for Python 3.15)"
    pip(python, "wheel", "--quiet", "--no-deps", "--wheel-dir", pure, SOURCE_ONLY, failure=failure)
    pip(python, "download", *options, f"{wheel}[{EXTRAS}]", failure=failure)


def licence_line(wheel: Path) -> str:
    """Packages declare their licence in one of three fields, and some put its whole text there."""
    with zipfile.ZipFile(wheel) as archive:
        [name] = (each for each in archive.namelist() if re.fullmatch(r"[^/]+\.dist-info/METADATA", each))
        fields = message_from_bytes(archive.read(name))
    classified = [each.split(" :: ")[-1] for each in fields.get_all("Classifier", []) if each.startswith("License")]
    licence = fields["License-Expression"] or ", ".join(classified) or fields["License"] or "see the files in its wheel"
    return f"{fields['Name']} {fields['Version']}: {str(licence).splitlines()[0]}\n"


def bundle(wheel: Path, *, with_python: bool = True) -> Path:
    found = WHEEL_NAME.fullmatch(wheel.name)
    assert found is not None, wheel.name
    version, tag, architecture = found["version"], found["tag"], found["architecture"]
    python, glibc_minor = f"3.{tag[3:]}", max(GLIBC_MINOR, int(found["glibc"]))
    staging = WORK / "bundle"
    shutil.rmtree(staging, ignore_errors=True)
    download(wheel, python_of(WORK / tag), platforms(architecture, glibc_minor), staging)
    licences = [licence_line(each) for each in sorted(staging.glob("*.whl"))]
    if with_python:
        packages = conda.write_installer(python, architecture, staging / "python")
        licences += ["\nIn the directory python:\n", *(f"{p.name} {p.version}: {p.licence}\n" for p in packages)]
    text = INSTALL.format(
        version=version,
        python=python,
        architecture=architecture,
        glibc=f"2.{glibc_minor}",
        first_steps=(WITH_BUNDLED_PYTHON if with_python else WITH_OWN_PYTHON).format(python=python),
        directories="/opt/kstore and /opt/kstore-python" if with_python else "/opt/kstore",
        extras=EXTRAS,
    )
    (staging / "INSTALL.txt").write_text(text)
    (staging / "LICENSES.txt").write_text("".join(licences))
    shutil.copy(ROOT / "deploy/kstore.service", staging)
    target = DIST / f"kstore-{version}-{tag}-{architecture}"
    shutil.rmtree(target, ignore_errors=True)
    staging.rename(target)
    return target


def try_bundle(wheel: Path, *, with_python: bool) -> bool:
    """A package that lacks a wheel for one Python does not stop the bundles for the others."""
    try:
        target = bundle(wheel, with_python=with_python)
    except BuildError as error:
        print(f"bundle: {error}", file=sys.stderr)
        return False
    size = sum(file.stat().st_size for file in target.rglob("*"))
    say(f"{target.relative_to(ROOT)} ({size / 1e6:.0f} MB)")
    return True


def parse_arguments(arguments: Sequence[str] | None) -> argparse.Namespace:
    parser = make_parser("deploy.bundle", "Builds directories in `dist` that install kstore without a network.")
    parser.add_argument(
        "--without-python", dest="with_python", action="store_false", help="for machines that have the right Python"
    )
    return parser.parse_args(arguments)


def main(arguments: Sequence[str] | None = None) -> int:
    options = parse_arguments(arguments)
    try:
        if options.with_python and not conda.has_micromamba():
            raise BuildError(f"{conda.NO_MICROMAMBA}. {WITHOUT_PYTHON}")
        results = [try_bundle(wheel, with_python=options.with_python) for wheel in build(options)]
    except BuildError as error:
        print(f"bundle: {error}", file=sys.stderr)
        return 1
    return 0 if all(results) else 1


if __name__ == "__main__":
    sys.exit(main())
