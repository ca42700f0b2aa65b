"""Programs of another architecture under qemu, with Debian's libraries. The host installs nothing."""

import shlex
import tempfile
from pathlib import Path

from deploy.conda import PLATFORMS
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


def emulator(architecture: str, host_architecture: str) -> list[str]:
    """Returns the words before a program of this architecture that run it."""
    release = RELEASES["12"]
    qemu = unpack(release, host_architecture, "qemu-user-static") / f"usr/bin/qemu-{architecture}-static"
    root = unpack(release, architecture, "libstdc++6")
    # The loader is named, because Debian's links to it lead out of this directory.
    libraries = [root / each / f"{architecture}-linux-gnu" for each in ("lib", "usr/lib")]
    loader = next(path for each in libraries for path in each.glob("ld-linux*"))
    return [str(qemu), str(loader), "--library-path", ":".join(map(str, libraries))]


def emulated_python(bundle: Path, prefix: Path, architecture: str, host_architecture: str) -> list[str]:
    """Installs the Python of a bundle, and returns the command that runs it.

    The host's micromamba installs it. That of the bundle starts itself again, which would need binfmt_misc.
    """
    options = ("--yes", "--offline", "--no-rc", "--no-env", "--platform", PLATFORMS[architecture])
    directories = ("--root-prefix", f"{prefix}.root", "--prefix", prefix)
    packages = sorted(bundle.glob("python/packages/*"))
    run("env", f"HOME={prefix}.root", "micromamba", "create", *options, *directories, *packages)
    # The script becomes sys.executable, so that child processes are emulated too.
    script = prefix / "bin/emulated-python"
    words = [*emulator(architecture, host_architecture), "--argv0", str(script), str(prefix / "bin/python3")]
    script.write_text(f'#!/bin/sh\nexec {shlex.join(words)} "$@"\n')
    script.chmod(0o755)
    return [str(script)]
