"""Builds the image with podman, on a base from Debian's mirror and conda-forge.

That needs root and micromamba, but no engine and no registry.
"""

import platform
import shlex
import subprocess
import sys
import tempfile
from pathlib import Path

from deploy import conda
from deploy.interpreters import OLDEST_NAME
from deploy.lab.images import find_mirror
from deploy.wheels import BuildError

ROOT = Path(__file__).resolve().parents[2]
BASE, IMAGE = f"localhost/kstore-base:trixie-{OLDEST_NAME}", "localhost/kstore"
PYTHON = "/opt/python"
SEARCH_PATH = f"/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin:{PYTHON}/bin"
# These options also work inside another container, without systemd.
PODMAN = ("podman", "--runtime", "runc", "--cgroup-manager", "cgroupfs")
LIMITS = ("--ulimit", "nofile=4096:4096", "--ulimit", "nproc=4096:4096")
AUTHORITIES = "/etc/ssl/certs/ca-certificates.crt"


def import_base() -> None:
    """Imports Debian 13 as in the default base, but with the Python that bundles bring, unless podman has it."""
    if subprocess.run([*PODMAN, "image", "exists", BASE]).returncode == 0:
        return
    options = ["--variant=minbase", "--include=ca-certificates", "--dpkgopt=force-unsafe-io"]
    options += [f"--dpkgopt=path-exclude=/usr/share/{name}/*" for name in ("doc", "man", "locale")]
    with tempfile.TemporaryDirectory() as directory:
        conda.write_installer(OLDEST_NAME, platform.machine(), Path(directory, "python"))
        options.append(f"--customize-hook=copy-in {shlex.quote(directory)}/python /tmp")
        options.append(f"--customize-hook=chroot \"$1\" sh -c 'sh /tmp/python/install {PYTHON} && rm -r /tmp/python'")
        archive = f"{directory}/base.tar"
        subprocess.run(["mmdebstrap", *options, "trixie", archive, find_mirror()], check=True)
        subprocess.run([*PODMAN, "import", "--change", f"ENV PATH={SEARCH_PATH}", archive, BASE], check=True)


def build_image(version: str) -> None:
    options = ["--isolation", "chroot", "--pull=never", "--layers", *LIMITS]
    options += ["--format", "docker"]  # OCI's format has no health check
    options += ["--volume", f"{AUTHORITIES}:{AUTHORITIES}:ro"]  # pip may be behind a company's proxy
    options += ["--build-arg", f"BASE={BASE}", "--build-arg", f"VERSION={version}"]
    subprocess.run([*PODMAN, "build", *options, "--tag", IMAGE, ROOT], check=True)


if __name__ == "__main__":
    from kstore import __version__

    try:
        import_base()
    except BuildError as error:
        sys.exit(f"image: {error}")
    build_image(__version__)
