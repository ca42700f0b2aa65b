"""Debian's Python of another architecture under qemu. Both are unpacked in the cache; the host installs nothing."""

import tempfile
from pathlib import Path

from deploy.lab.host import CACHE, lock, run
from deploy.lab.images import RELEASES, Release, prepare_apt

DEBIAN_NAMES = {"x86_64": "amd64", "aarch64": "arm64"}


def unpack(release: Release, architecture: str, *packages: str) -> Path:
    """A directory with the files of the packages and of their dependencies."""
    directory = CACHE / f"{packages[0]}-{release.codename}-{architecture}"
    with lock(directory), tempfile.TemporaryDirectory(dir=directory) as name:
        if not (directory / "root").exists():
            work = Path(name)
            download = prepare_apt(release, work, image=None, architecture=DEBIAN_NAMES[architecture])
            run(*download, *packages)
            for package in work.glob("repository/*.deb"):
                run("dpkg", "--extract", package, work / "root")
            (work / "root").rename(directory / "root")
    return directory / "root"


def emulated_python(release: Release, architecture: str, host_architecture: str) -> list[str]:
    qemu = unpack(RELEASES["12"], host_architecture, "qemu-user-static") / f"usr/bin/qemu-{architecture}-static"
    root = unpack(release, architecture, "python3", "libstdc++6")
    # The loader is named, because Debian's links to it lead out of this directory.
    libraries = [root / each / f"{architecture}-linux-gnu" for each in ("lib", "usr/lib")]
    loader = next(path for each in libraries for path in each.glob("ld-linux*"))
    return [str(qemu), str(loader), "--library-path", ":".join(map(str, libraries)), f"{root}/usr/bin/python3"]
