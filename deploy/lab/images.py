"""The disk of an empty Debian machine, and an apt repository with the packages that machines of the lab install.

Both come from the host's Debian mirror and stay in the cache. Nothing is installed on the host. A directory gets its
final name only when it is complete.
"""

import os
import shutil
import tempfile
import zlib
from dataclasses import dataclass
from pathlib import Path

from deploy.lab.host import CACHE, LabError, lock, run, say, write

# As on a cloud image. systemd-container has the systemd-nspawn that starts the machines.
INSTALLED = "systemd,systemd-sysv,systemd-container,dbus,iproute2,procps,openssh-server,sudo,python3,python3-apt"
AVAILABLE = "ansible-core,default-jre-headless,libzookeeper-java,prometheus,prometheus-node-exporter,python3-venv"


@dataclass(frozen=True)
class Release:
    number: str
    codename: str
    python: str  # The playbooks run their scripts with it, and kstore 0.9 too.

    @property
    def directory(self) -> Path:
        return CACHE / f"{self.codename}-{zlib.crc32((INSTALLED + AVAILABLE).encode()):08x}"

    @property
    def image(self) -> Path:
        return self.directory / "image"

    @property
    def repository(self) -> Path:
        return self.directory / "repository"


RELEASES = {each.number: each for each in (Release("12", "bookworm", "3.11"), Release("13", "trixie", "3.13"))}


def find_mirror() -> str:
    if mirror := os.environ.get("DEBIAN_MIRROR"):
        return mirror
    mirrors = run("apt-get", "indextargets", "--format", "$(REPO_URI)", "Label: Debian").split()
    for mirror in mirrors:
        if mirror.startswith("http"):
            return mirror
    raise LabError("apt knows no Debian mirror: run apt-get update, or set DEBIAN_MIRROR to the URL of one")


def build_image(release: Release, work: Path) -> None:
    say(f"installing Debian {release.number} in {release.image}")
    run("apt-get", "download", "debootstrap", directory=work)
    run("dpkg", "--extract", next(work.glob("debootstrap*.deb")), work)
    image = work / "image"
    # Without an fsync for each file, packages install several times faster.
    write(image / "etc/dpkg/dpkg.cfg.d/lab", "force-unsafe-io\n")
    run(
        *("unshare", "--mount", "--pid", "--kill-child", "--mount-proc"),
        *("env", f"DEBOOTSTRAP_DIR={work}/usr/share/debootstrap", work / "usr/sbin/debootstrap"),
        *("--force-check-gpg", "--variant=minbase", f"--include={INSTALLED}", release.codename, image, find_mirror()),
    )
    for pattern in ("var/cache/apt/archives/*.deb", "var/lib/apt/lists/*_*", "etc/ssh/ssh_host_*", "etc/resolv.conf"):
        for path in image.glob(pattern):
            path.unlink()
    image.rename(release.image)


def prepare_apt(release: Release, work: Path, *, image: Path | None, architecture: str) -> list[str]:
    """Returns the command that downloads packages to `work`/repository, with the dependencies that `image` lacks."""
    packages = work / "repository"
    for directory in (packages / "partial", work / "lists/partial", work / "empty"):
        directory.mkdir(parents=True)
    keyring = (image or Path("/")) / "usr/share/keyrings/debian-archive-keyring.gpg"
    write(work / "sources.list", f"deb [signed-by={keyring}] {find_mirror()} {release.codename} main\n")
    settings = {
        "Dir::Etc::SourceList": work / "sources.list",
        "Dir::Etc::SourceParts": work / "empty",
        "Dir::Etc::PreferencesParts": work / "empty",
        "Dir::State": work,
        "Dir::State::status": image / "var/lib/dpkg/status" if image else os.devnull,
        "Dir::Cache": work,
        "Dir::Cache::Archives": packages,
        "APT::Architecture": architecture,
        "APT::Architectures": architecture,
        "APT::Sandbox::User": "root",
    }
    # The host's proxy settings apply, but not its hooks, because they change the host.
    hooks = "".join(f"#clear APT::Update::{hook};\n" for hook in ("Pre-Invoke", "Post-Invoke", "Post-Invoke-Success"))
    write(work / "apt.conf", hooks + "".join(f'{key} "{value}";\n' for key, value in settings.items()))
    apt = ("apt-get", "--config-file", f"{work}/apt.conf")
    run(*apt, "update", "--error-on=any")
    return [*apt, "install", "--yes", "--download-only", "--no-install-recommends"]


def build_repository(release: Release, work: Path) -> None:
    say(f"downloading packages of Debian {release.number}")
    architecture = run("dpkg", "--print-architecture").strip()
    run(*prepare_apt(release, work, image=release.image, architecture=architecture), *AVAILABLE.split(","))
    packages = work / "repository"
    write(packages / "Packages", run("dpkg-scanpackages", ".", directory=packages))
    packages.rename(release.repository)


def prepare(release: Release) -> None:
    with lock(release.directory):
        for interrupted in release.directory.glob("work-*"):
            shutil.rmtree(interrupted)
        for result, build in ((release.image, build_image), (release.repository, build_repository)):
            if not result.exists():
                with tempfile.TemporaryDirectory(prefix="work-", dir=release.directory) as work:
                    build(release, Path(work))
