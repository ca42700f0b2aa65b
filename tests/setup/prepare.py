"""Installs the prerequisites of `make test` and `make bench`, other than the virtual environment.

Debian packages (kcat, zookeeper, chromium, librdkafka's headers) where this is root or may use sudo, and Kafka's jars
by Maven where `mvn` is present.
Idempotent, and quick when there is nothing to do. Standard library only: it runs before the virtual
environment exists.

    python3 tests/setup/prepare.py [packages] [jars] [clang] [faketime] [podman] [fuse] [jmx-exporter] [minio]
        [seaweedfs]

Without an argument it does the first two.
"""

import os
import shutil
import subprocess
import sys
from collections.abc import Callable
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parents[2]))

from tests.judge import home

PACKAGES: dict[str, Callable[[], bool]] = {
    "curl": lambda: shutil.which("curl") is not None,
    "git": lambda: shutil.which("git") is not None,
    "kcat": lambda: shutil.which("kcat") is not None,
    "zookeeper": lambda: Path("/usr/share/zookeeper/bin").exists(),
    "chromium": lambda: shutil.which("chromium") is not None,
    "chromium-driver": lambda: shutil.which("chromedriver") is not None,
    "iproute2": lambda: shutil.which("ip") is not None,
    "bindfs": lambda: shutil.which("bindfs") is not None,
    "rsync": lambda: shutil.which("rsync") is not None,
    "librdkafka-dev": lambda: Path("/usr/include/librdkafka/rdkafka.h").exists(),
    "libssl-dev": lambda: Path("/usr/include/openssl/ssl.h").exists(),
    "xfsprogs": lambda: shutil.which("mkfs.xfs") is not None,
}
# Only for `make fuzz`.
CLANG: dict[str, Callable[[], bool]] = {
    "clang-22": lambda: shutil.which("clang-22") is not None,
    "libclang-rt-22-dev": lambda: any(Path("/usr/lib/llvm-22").glob("lib/clang/22/lib/*/libclang_rt.fuzzer*")),
}
# Only for `make test-later`.
FAKETIME: dict[str, Callable[[], bool]] = {"faketime": lambda: shutil.which("faketime") is not None}
# Only for the model of a cloud volume.
FUSE: dict[str, Callable[[], bool]] = {
    "libfuse3-dev": lambda: Path("/usr/include/fuse3").exists(),
    "xfsprogs": lambda: shutil.which("mkfs.xfs") is not None,
    "btrfs-progs": lambda: shutil.which("mkfs.btrfs") is not None,
}
# Only for `make image`.
PODMAN: dict[str, Callable[[], bool]] = {
    "podman": lambda: shutil.which("podman") is not None,
    "runc": lambda: shutil.which("runc") is not None,
    "mmdebstrap": lambda: shutil.which("mmdebstrap") is not None,
    "iproute2": lambda: shutil.which("ip") is not None,
    "iptables": lambda: shutil.which("iptables") is not None,
}
JMX_VERSION = "1.0.1"
JMX_ARTIFACT = f"io.prometheus.jmx:jmx_prometheus_javaagent:{JMX_VERSION}"
JMX_EXPORTER = home.cache_directory() / f"jmx_prometheus_javaagent-{JMX_VERSION}.jar"


def say(message: str) -> None:
    print(f"set-up: {message}", flush=True)


def root_command() -> list[str] | None:
    """The words before a command that make it root's, or None where that cannot be."""
    if os.geteuid() == 0:
        return []
    if shutil.which("sudo") and subprocess.run(["sudo", "-n", "true"], capture_output=True).returncode == 0:
        return ["sudo", "-n"]
    return None


def install_packages(packages: dict[str, Callable[[], bool]]) -> None:
    missing = [name for name, is_there in packages.items() if not is_there()]
    if not missing:
        return
    wanted = " ".join(missing)
    become_root = root_command()
    if become_root is None or shutil.which("apt-get") is None:
        say(f"missing: {wanted}. As root: apt-get install {wanted}")
        return
    say(f"apt-get install {wanted}")
    apt = [*become_root, "env", "DEBIAN_FRONTEND=noninteractive", "apt-get", "-qq"]
    subprocess.run([*apt, "update"], check=False)
    done = subprocess.run([*apt, "install", "--yes", "--no-install-recommends", *missing], check=False)
    if done.returncode:
        say(f"apt-get could not install {wanted}; the tests that need it are counted as not run")


def fetch_jars() -> None:
    for version in home.VERSIONS:
        if home.has_jars(version):
            continue
        if shutil.which("mvn") is None:
            say(f"no mvn: Kafka {version} is not fetched and its tests are not run (apt-get install maven)")
            continue
        copy_jars(version)


def copy_jars(version: str) -> None:
    """Copies to a directory of our own and renames it: runs that share a cache do not disturb each other."""
    target = home.jar_directory(version)
    staging = target.with_name(f"{target.name}.{os.getpid()}")
    say(f"fetching the jars of Kafka {version} to {target}")
    command = ["mvn", "-q", "-B", "-f", str(home.JUDGE / "pom.xml"), f"-Dkafka.version={version}"]
    command += ["dependency:copy-dependencies", "-DincludeScope=runtime", f"-DoutputDirectory={staging}"]
    done = subprocess.run(command, check=False, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)
    if done.returncode:
        say(f"Maven could not fetch Kafka {version}; its tests are not run\n{done.stdout[-2000:]}")
        shutil.rmtree(staging, ignore_errors=True)
        return
    (staging / ".complete").touch()
    if not home.has_jars(version):
        shutil.rmtree(target, ignore_errors=True)
        staging.rename(target)
    shutil.rmtree(staging, ignore_errors=True)


def fetch_jmx_exporter() -> None:
    """Only the benchmarks need it, to scrape Kafka."""
    if JMX_EXPORTER.exists():
        return
    if shutil.which("mvn") is None:
        say("no mvn: the JMX exporter is not fetched (apt-get install maven)")
        return
    staging = JMX_EXPORTER.with_name(f"jmx-exporter.{os.getpid()}")
    say(f"fetching {JMX_EXPORTER}")
    command = ["mvn", "-q", "-B", "dependency:copy", f"-Dartifact={JMX_ARTIFACT}", f"-DoutputDirectory={staging}"]
    done = subprocess.run(command, check=False, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)
    if done.returncode:
        say(f"Maven could not fetch the JMX exporter\n{done.stdout[-2000:]}")
    else:
        (staging / JMX_EXPORTER.name).replace(JMX_EXPORTER)
    shutil.rmtree(staging, ignore_errors=True)


def fetch_minio() -> None:
    fetch_from_conda(f"minio-server={home.MINIO_VERSION}", "minio", home.minio_program())


def fetch_from_conda(package: str, program: str, target: Path) -> None:
    if target.exists():
        return
    if shutil.which("micromamba") is None:
        say(f"no micromamba: {package} is not installed, and its tests are not run")
        return
    staging = target.with_name(f"{program}.{os.getpid()}")
    say(f"installing {target}")
    command = ["micromamba", "create", "--yes", "--quiet", "--always-copy", "--no-deps", "--prefix", str(staging)]
    command += ["--override-channels", "--channel", "conda-forge", package]
    done = subprocess.run(command, check=False, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)
    if done.returncode:
        say(f"micromamba could not install {package}; its tests are not run\n{done.stdout[-2000:]}")
    else:
        (staging / "bin" / program).replace(target)
    shutil.rmtree(staging, ignore_errors=True)


def main(wanted: list[str]) -> int:
    if not wanted or "packages" in wanted:
        install_packages(PACKAGES)
    if "clang" in wanted:
        install_packages(CLANG)
    if "faketime" in wanted:
        install_packages(FAKETIME)
    if "fuse" in wanted:
        install_packages(FUSE)
    if "podman" in wanted:
        install_packages(PODMAN)
    if not wanted or "jars" in wanted:
        fetch_jars()
    if "jmx-exporter" in wanted:
        fetch_jmx_exporter()
    if "minio" in wanted:
        fetch_minio()
    if "seaweedfs" in wanted:
        fetch_from_conda(f"seaweedfs={home.SEAWEEDFS_VERSION}", "weed", home.seaweedfs_program())
    return 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
