"""The location of the real Kafka: jar directories in the cache, filled by tests/setup/prepare.py.

`KSTORE_CACHE` names another cache directory than `.cache`, so that several clones share one.
Standard library only: the set-up runs before the virtual environment exists.
"""

import os
import shutil
import subprocess
from functools import cache
from pathlib import Path

REPOSITORY = Path(__file__).resolve().parents[2]
JUDGE = Path(__file__).resolve().parent
SEED = REPOSITORY / "tests" / "interop" / "seed"  # small Java programs of users, compiled beside the judge's own
VERSIONS = ("3.9.1", "4.3.0", "4.4.0")
# The release of Kafka 4 that judges. `make test-slow` chooses the one before.
KAFKA_4 = os.environ.get("KSTORE_KAFKA_4", VERSIONS[-1])
ARTIFACTS = ("kafka_2.13", "kafka-tools", "kafka-streams")  # as in pom.xml
MINIO_VERSION = "2025.01.20.14.49.07"  # of conda-forge's minio-server
SEAWEEDFS_VERSION = "4.18"
UNSHARE = ("unshare", "--net", "--mount", "--pid", "--fork", "--kill-child", "--mount-proc")
if os.geteuid() != 0:
    UNSHARE += ("--map-root-user",)


def cache_directory() -> Path:
    return Path(os.environ.get("KSTORE_CACHE") or REPOSITORY / ".cache").resolve()


def jar_directory(version: str) -> Path:
    return cache_directory() / f"kafka-{version}"


def has_jars(version: str) -> bool:
    """The set-up writes `.complete` last, so a copy that was interrupted does not count. Neither does one from before
    `pom.xml` got another artifact."""
    jars = jar_directory(version)
    return all((jars / name).exists() for name in (".complete", *(f"{each}-{version}.jar" for each in ARTIFACTS)))


def postgres_directory() -> Path | None:
    """The directory of PostgreSQL's programs. Debian keeps it out of PATH."""
    initdb = shutil.which("initdb") or max(Path("/usr/lib/postgresql").glob("*/bin/initdb"), default=None)
    return Path(initdb).resolve().parent if initdb else None


def minio_program() -> Path:
    return cache_directory() / f"minio-{MINIO_VERSION}"


def seaweedfs_program() -> Path:
    return cache_directory() / f"weed-{SEAWEEDFS_VERSION}"


def why_minio_cannot_run() -> str | None:
    return _why_not_installed(minio_program())


def why_seaweedfs_cannot_run() -> str | None:
    return _why_not_installed(seaweedfs_program())


def _why_not_installed(program: Path) -> str | None:
    if program.exists():
        return None
    return f"{program} is missing: `make test-extended` installs it if micromamba is on the PATH"


def why_kafka_cannot_run() -> str | None:
    """The reason why tests that Kafka judges cannot run here, or None."""
    if shutil.which("java") is None:
        return "no java"
    if shutil.which("javac") is None:
        return "no javac (a JDK is needed, not a JRE)"
    missing = [version for version in VERSIONS if not has_jars(version)]
    if not missing:
        return None
    if shutil.which("mvn") is None:
        return "no mvn"
    return f"Kafka's jars {', '.join(missing)} are not in {cache_directory()}: `make test` fetches them"


def why_chromium_cannot_run() -> str | None:
    is_there = shutil.which("chromium") and shutil.which("chromedriver")
    return None if is_there else "no browser (apt-get install chromium chromium-driver)"


def why_kcat_cannot_run() -> str | None:
    return None if shutil.which("kcat") else "no kcat"


def why_programs_cannot_run(*programs: str) -> str | None:
    return next((f"no {program}" for program in programs if not shutil.which(program)), None)


def why_command_fails(*command: str) -> str | None:
    if reason := why_programs_cannot_run(command[0]):
        return reason
    done = subprocess.run(command, capture_output=True, text=True)
    return f"this needs CAP_SYS_ADMIN ({' '.join(done.stderr.split())})" if done.returncode else None


@cache
def why_no_mounts() -> str | None:
    """In a container, not even root may mount. The trial is in a namespace of its own, so it leaves nothing."""
    if os.geteuid() != 0:
        return "only root mounts file systems"
    return why_command_fails("unshare", "--mount", "mount", "-t", "tmpfs", "tmpfs", str(JUDGE))


def why_no_namespaces() -> str | None:
    return why_command_fails(*UNSHARE, "true") or why_programs_cannot_run("ip")


def why_fuse_cannot_run() -> str | None:
    if shutil.which("bindfs") is None:
        return "no bindfs"
    return why_no_mounts() or (None if os.access("/dev/fuse", os.R_OK | os.W_OK) else "no /dev/fuse")


def why_postgres_cannot_run() -> str | None:
    return None if postgres_directory() else "no PostgreSQL (apt-get install postgresql)"
