"""Kafka Connect's worker and MirrorMaker 2 as processes, and the jars of their connectors."""

import fcntl
import json
import subprocess
import tempfile
from collections.abc import Mapping
from pathlib import Path
from urllib.request import ProxyHandler, Request, build_opener

from tests.judge import home
from tests.judge.java import JudgeError, java_command
from tests.judge.process import ServerProcess

WORKER = "org.apache.kafka.connect.cli.ConnectDistributed"
MIRROR_MAKER = "org.apache.kafka.connect.mirror.MirrorMaker"
# Not in pom.xml, because only slow tests need them.
CONNECTORS = ("connect-file", "connect-mirror", "connect-mirror-client")
DEBEZIUM = "3.7.1.Final"
QUICK = {
    "plugin.discovery": "service_load",
    "scheduled.rebalance.max.delay.ms": "0",
    "offset.storage.partitions": "2",
    "status.storage.partitions": "1",
}


def connector_jar(artifact: str) -> Path:
    jar = home.cache_directory() / "connectors" / f"{artifact}-{home.KAFKA_4}.jar"
    if not jar.exists():
        jar.parent.mkdir(exist_ok=True)
        with tempfile.TemporaryDirectory(dir=jar.parent) as staging:
            options = [f"-Dartifact=org.apache.kafka:{artifact}:{home.KAFKA_4}", f"-DoutputDirectory={staging}"]
            subprocess.run(["mvn", "-q", "-B", "dependency:copy", *options], cwd=staging, check=True)
            Path(staging, jar.name).replace(jar)
    return jar


def debezium_plugin_path() -> Path:
    """A value of `plugin.path` with Debezium's connector for PostgreSQL."""
    path = home.cache_directory() / f"debezium-{DEBEZIUM}"
    # Several test processes may ask at once.
    with (home.cache_directory() / "debezium.lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not (path / ".complete").exists():
            command = ["mvn", "-q", "-B", "-f", str(home.JUDGE / "debezium.xml"), "dependency:copy-dependencies"]
            subprocess.run(
                [*command, f"-Ddebezium.version={DEBEZIUM}", f"-DoutputDirectory={path}/postgres"], check=True
            )
            (path / ".complete").touch()
    return path


class Connect(ServerProcess):
    def __init__(self, main_class: str, directory: Path, properties: Mapping[str, str]) -> None:
        super().__init__(main_class, directory / "connect.log")
        self._url = properties["listeners"]
        self._file = directory / "connect.properties"
        self._file.write_text("".join(f"{key}={value}\n" for key, value in properties.items()))

    def start(self, timeout: float = 90) -> None:
        """Does not wait, because only copied records show that a connector runs."""
        *command, class_path = java_command(home.KAFKA_4, heap="512m", log_level="INFO")
        jars = [str(connector_jar(each)) for each in CONNECTORS]
        self.spawn([*command, ":".join([class_path, *jars]), self.name, str(self._file)])

    def put_connector(self, name: str, config: Mapping[str, str]) -> bool:
        """False while the worker starts or rebalances."""
        url, headers = f"{self._url}/connectors/{name}/config", {"Content-Type": "application/json"}
        request = Request(url, json.dumps(config).encode(), headers, method="PUT")
        try:
            build_opener(ProxyHandler({})).open(request, timeout=60).close()
        except OSError as error:
            if not self.is_running or getattr(error, "code", None) == 400:
                raise JudgeError(f"{name}: {error}\n{self.log_tail()}") from None
            return False
        return True
