"""Builds the image with podman, on a base from Debian's mirror. That needs root, but no engine and no registry."""

import subprocess
import tempfile
from pathlib import Path

from deploy.lab.images import find_mirror

ROOT = Path(__file__).resolve().parents[2]
BASE, IMAGE = "localhost/kstore-base:trixie", "localhost/kstore"
# These options also work inside another container, without systemd.
PODMAN = ("podman", "--runtime", "runc", "--cgroup-manager", "cgroupfs")
LIMITS = ("--ulimit", "nofile=4096:4096", "--ulimit", "nproc=4096:4096")
AUTHORITIES = "/etc/ssl/certs/ca-certificates.crt"


def import_base() -> None:
    """Imports Debian 13, as in the default base but with its own Python, unless podman has it."""
    if subprocess.run([*PODMAN, "image", "exists", BASE]).returncode == 0:
        return
    options = ["--variant=minbase", "--include=python3,python3-venv,ca-certificates", "--dpkgopt=force-unsafe-io"]
    options += [f"--dpkgopt=path-exclude=/usr/share/{name}/*" for name in ("doc", "man", "locale")]
    with tempfile.TemporaryDirectory() as directory:
        archive = f"{directory}/base.tar"
        subprocess.run(["mmdebstrap", *options, "trixie", archive, find_mirror()], check=True)
        subprocess.run([*PODMAN, "import", archive, BASE], check=True)


def build_image(version: str) -> None:
    options = ["--isolation", "chroot", "--pull=never", "--layers", *LIMITS]
    options += ["--format", "docker"]  # OCI's format has no health check
    options += ["--volume", f"{AUTHORITIES}:{AUTHORITIES}:ro"]  # pip may be behind a company's proxy
    options += ["--build-arg", f"BASE={BASE}", "--build-arg", f"VERSION={version}"]
    subprocess.run([*PODMAN, "build", *options, "--tag", IMAGE, ROOT], check=True)


if __name__ == "__main__":
    from kstore import __version__

    import_base()
    build_image(__version__)
