"""Gives kstore its version, and lists its native modules. `build_support` builds them."""

import sys

# This comes before the other imports, because they may fail too.
if sys.platform not in ("linux", "darwin"):
    sys.exit(
        "kstore needs Linux or macOS. On Windows, use WSL or the container image: run `docker build -t kstore .` in a "
        "clone, and then `docker run -p 127.0.0.1:9092:9092 kstore` (docs/broker/container.md)."
    )
if sys.version_info < (3, 14):  # such as the Python that comes with macOS
    sys.exit("kstore needs Python 3.14 or newer, not " + sys.version.split()[0])

import re
import shutil
import subprocess
from datetime import UTC, datetime
from pathlib import Path

from setuptools import Extension, setup
from setuptools.command.build_py import build_py

sys.path.insert(0, str(Path(__file__).parent))  # pip does not put it there

from build_support.compilation import BuildNative
from build_support.options import SHARED_HELPERS

ROOT = Path(__file__).parent

RELEASE = "0.9.0"  # the latest one; CONTRIBUTING.md says how to make the next
UNKNOWN_COMMIT = f"{RELEASE}+unknown"
ARCHIVED_COMMIT = "$Format:%H %ct %f$"  # `git archive` writes the commit here (.gitattributes)
PACKAGED = ("kstore", "src", "build_support", "setup.py", "pyproject.toml")
VERSION_FILE = ROOT / "kstore/_version.py"


def git(*arguments: str) -> str:
    return subprocess.run(["git", *arguments], cwd=ROOT, stdout=subprocess.PIPE, text=True, check=True).stdout


def version_of(commit: str, changed_at: float | None = None) -> str:
    """0.2.0 for the commit "Release 0.2.0", and for example 0.2.0.post20261228180500+g1a2b3c4d5e for a later one.

    The subject and the time of a commit are also known in a clone without history, unlike tags and a number of commits.
    A development version of the next release would do for pip, but the playbooks would sort it above that release.
    """
    commit_id, seconds, subject = commit.split(" ")
    if changed_at is None and subject == f"Release-{RELEASE}":
        return RELEASE
    time = datetime.fromtimestamp(max(int(seconds), changed_at or 0), UTC)
    return f"{RELEASE}.post{time:%Y%m%d%H%M%S}+g{commit_id[:10]}{'' if changed_at is None else '.changed'}"


def version_from_git() -> str:
    commit = git("log", "-1", "--no-show-signature", "--format=format:%H %ct %f")
    changed = git("diff", "--name-only", "HEAD", "--", *PACKAGED).splitlines()
    changed += git("ls-files", "--others", "--exclude-standard", "--", *PACKAGED).splitlines()
    times = [(ROOT / name).stat().st_mtime if (ROOT / name).exists() else 0 for name in changed]
    return version_of(commit, max(times, default=None))


def find_version() -> str:
    """The version from git, from `git archive`, or from the file that an sdist contains."""
    if (ROOT / ".git").exists():  # not the repository of a directory above
        try:
            return version_from_git()
        except (OSError, subprocess.CalledProcessError) as error:
            print(f"the version does not name the commit: {error}", file=sys.stderr)
            return UNKNOWN_COMMIT  # the file may be of an earlier commit
    if not ARCHIVED_COMMIT.startswith("$"):
        return version_of(ARCHIVED_COMMIT)
    written = re.search(r'"(.+)"$', VERSION_FILE.read_text()) if VERSION_FILE.exists() else None
    return written[1] if written else UNKNOWN_COMMIT


def write_if_changed(file: Path, text: str) -> None:
    if not file.exists() or file.read_text() != text:
        file.parent.mkdir(exist_ok=True)
        file.write_text(text)


class BuildWithManual(build_py):
    """The console links to the manual, which has no public address yet."""

    def run(self) -> None:
        super().run()
        console = Path(self.build_lib, "kstore/cli/console")
        shutil.rmtree(console / "docs", ignore_errors=True)
        for page in () if self.editable_mode else Path("docs").rglob("*.md"):
            (console / page).parent.mkdir(parents=True, exist_ok=True)
            shutil.copy(page, console / page)


def native_modules() -> list[Extension]:
    sources = [str(path.relative_to(ROOT)) for path in sorted(ROOT.glob("kstore/**/*.pyx"))]
    if SHARED_HELPERS:
        sources.append(SHARED_HELPERS.replace(".", "/") + ".c")  # Cython generates it
    return [Extension(source.rsplit(".", 1)[0].replace("/", "."), [source]) for source in sources]


# The processes that run Cython may import this file again.
if __name__ == "__main__":
    version = find_version()
    write_if_changed(VERSION_FILE, f'__version__ = "{version}"\n')
    setup(
        version=version, cmdclass={"build_ext": BuildNative, "build_py": BuildWithManual}, ext_modules=native_modules()
    )
