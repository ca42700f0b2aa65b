"""The version that setup.py gives to packages."""

import os
import re
import shutil
import subprocess
import sys
from pathlib import Path

import pytest
from packaging.version import Version

ROOT = Path(__file__).resolve().parents[2]
FILES = ("pyproject.toml", "README.md", "LICENSE", ".gitattributes", ".gitignore")
RELEASE = re.findall(r"^## ([\d.]+) ", (ROOT / "CHANGELOG.md").read_text(), re.MULTILINE)[0]
CLEAN = {"GIT_CONFIG_GLOBAL": "/dev/null", "GIT_CONFIG_SYSTEM": "/dev/null"}

pytestmark = pytest.mark.program("git")


def git(directory: Path, *arguments: str, at: int = 1_800_000_000) -> None:
    names = {f"GIT_{role}_{part}": "test@localhost" for role in ("AUTHOR", "COMMITTER") for part in ("NAME", "EMAIL")}
    dates = {"GIT_AUTHOR_DATE": f"{at} +0000", "GIT_COMMITTER_DATE": f"{at} +0000"}
    subprocess.run(["git", *arguments], cwd=directory, env=os.environ | CLEAN | names | dates, check=True)


def version(directory: Path, *command: str) -> str:
    done = subprocess.run(
        [sys.executable, "setup.py", "-q", *(command or ("--version",))],
        cwd=directory, env=os.environ | CLEAN, stdout=subprocess.PIPE, text=True, check=True,
    )  # fmt: skip
    return done.stdout.strip()


@pytest.fixture
def clone(tmp_path: Path) -> Path:
    """A repository with what setup.py reads, and one commit at 2027-01-15T08:00:00Z."""
    directory = tmp_path / "clone"
    (directory / "kstore").mkdir(parents=True)
    (directory / "kstore/__init__.py").touch()
    for name in FILES:
        shutil.copy(ROOT / name, directory)
    shutil.copytree(ROOT / "build_support", directory / "build_support")
    # In a download, `git archive` has replaced the placeholder.
    text = re.sub(r'(?<=ARCHIVED_COMMIT = ")[^"]+', "$Format:%H %ct %f$", (ROOT / "setup.py").read_text())
    (directory / "setup.py").write_text(text)
    git(directory, "init", "-q")
    git(directory, "add", ".")
    git(directory, "commit", "-q", "-m", "first")
    return directory


def test_version_has_time_and_id_of_the_commit(clone: Path) -> None:
    first = version(clone)
    assert first.startswith(f"{RELEASE}.post20270115080000+g")
    git(clone, "commit", "-q", "--allow-empty", "-m", "second", at=1_800_000_001)
    assert Version(version(clone)) > Version(first) > Version(RELEASE)


def test_only_the_unchanged_commit_of_a_release_has_its_version(clone: Path) -> None:
    git(clone, "commit", "-q", "--allow-empty", "-m", f"Release {RELEASE}")
    assert version(clone) == RELEASE
    (clone / "kstore/__init__.py").unlink()
    assert Version(version(clone)) > Version(RELEASE)


def test_playbooks_list_bundles_in_the_order_of_pip(tmp_path: Path) -> None:
    versions = ["0.1.1.dev20261224180500+g1a", "0.2.0", "0.2.0.post20261228180500+gff", "0.2.0.post20270101000000+g00"]
    names = [f"kstore-{each}-cp314-x86_64" for each in sorted([*versions, "0.2.1", "0.10.0"], key=Version)]
    for name in names:
        (tmp_path / name).mkdir()
    assert subprocess.check_output(["ls", "-v", tmp_path], text=True).split() == names


@pytest.mark.extended
def test_changed_source_is_newer_than_its_commit(clone: Path) -> None:
    first = version(clone)
    new = clone / "kstore/new.py"
    new.touch()
    os.utime(new, (1_800_000_002, 1_800_000_002))
    assert version(clone).endswith(".changed")
    assert Version(version(clone)) > Version(first)


@pytest.mark.slow
@pytest.mark.parametrize("subject", ['a "second" one', f"Release {RELEASE}"])
def test_version_is_the_same_without_history(clone: Path, tmp_path: Path, subject: str) -> None:
    git(clone, "commit", "-q", "--allow-empty", "-m", subject, at=1_800_000_001)
    git(tmp_path, "clone", "-q", "--depth=1", clone.as_uri(), "shallow")
    git(clone, "archive", "--prefix=archive/", "--output=../archive.tar", "HEAD")
    shutil.unpack_archive(tmp_path / "archive.tar", tmp_path)
    version(clone, "sdist", "--dist-dir", str(tmp_path))
    (sdist,) = tmp_path.glob("*.tar.gz")
    shutil.unpack_archive(sdist, tmp_path)
    unpacked = tmp_path / sdist.name.removesuffix(".tar.gz")
    assert {version(tmp_path / name) for name in ("shallow", "archive", unpacked)} == {version(clone)}


@pytest.mark.extended
def test_unreadable_repository_gives_no_earlier_commit(clone: Path) -> None:
    version(clone)
    (clone / ".git/HEAD").unlink()
    assert version(clone) == f"{RELEASE}+unknown"


def test_source_without_git_has_a_version(clone: Path) -> None:
    shutil.rmtree(clone / ".git")
    assert version(clone) == f"{RELEASE}+unknown"
