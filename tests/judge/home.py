"""The location of the real Kafka: jar directories in the cache, filled by tests/setup/prepare.py.

`KSTORE_CACHE` names another cache directory than `.cache`, so that several clones share one.
Standard library only: the set-up runs before the virtual environment exists.
"""

import os
import shutil
from pathlib import Path

REPOSITORY = Path(__file__).resolve().parents[2]
JUDGE = Path(__file__).resolve().parent
SEED = REPOSITORY / "tests" / "interop" / "seed"  # small Java programs of users, compiled beside the judge's own
VERSIONS = ("3.9.1", "4.3.0", "4.4.0")
# The release of Kafka 4 that judges. `make test-slow` chooses the one before.
KAFKA_4 = os.environ.get("KSTORE_KAFKA_4", VERSIONS[-1])
ARTIFACTS = ("kafka_2.13", "kafka-tools", "kafka-streams")  # as in pom.xml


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


def why_fuse_cannot_run() -> str | None:
    if shutil.which("bindfs") is None:
        return "no bindfs"
    if os.geteuid() != 0:
        return "only root mounts file systems"
    return None if os.access("/dev/fuse", os.R_OK | os.W_OK) else "no /dev/fuse"


def why_postgres_cannot_run() -> str | None:
    return None if postgres_directory() else "no PostgreSQL (apt-get install postgresql)"
