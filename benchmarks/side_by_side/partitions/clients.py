"""Builds and runs the Java programs of this package. One JVM is the client of both sides, so it is equally warm."""

import json
import subprocess
import tempfile
import zipfile
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from pathlib import Path
from typing import Any, Self

from benchmarks.side_by_side.load import Run, Target, measured, program
from tests.judge import home
from tests.judge.java import java_command

CLIENT_VERSION = "3.9.1"
CLIENT_FLAGS = ("-Xms512m", "-XX:+UseSerialGC")  # the collector that needs the least CPU time
JAR = program("partitions.jar")


def build_jar() -> None:
    sources = sorted(Path(__file__).parent.glob("*.java"))
    if JAR.exists() and JAR.stat().st_mtime > max(source.stat().st_mtime for source in sources):
        return
    with tempfile.TemporaryDirectory() as classes:
        libraries = f"{home.jar_directory(CLIENT_VERSION)}/*"
        subprocess.run(["javac", "-cp", libraries, "-d", classes, *sources], check=True)
        with zipfile.ZipFile(JAR, "w") as jar:
            jar.writestr("META-INF/MANIFEST.MF", "Premain-Class: RequestCounts\n")
            for file in Path(classes).iterdir():
                jar.write(file, file.name)


def java_with_jar() -> list[str]:
    *java, class_path = java_command(CLIENT_VERSION, heap="512m", flags=CLIENT_FLAGS)
    return [*java, f"{JAR}:{class_path}"]


class JavaProcess:
    """A program that responds to each line of its input with one line."""

    def __init__(self, command: list[str], log: Path) -> None:
        self._log = log
        log.parent.mkdir(parents=True, exist_ok=True)
        with log.open("wb") as file:
            self._process = subprocess.Popen(
                command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=file, text=True
            )

    @property
    def pid(self) -> int:
        return self._process.pid

    def ask(self, command: str) -> str:
        assert self._process.stdin is not None
        assert self._process.stdout is not None
        print(command, file=self._process.stdin, flush=True)
        response = self._process.stdout.readline()
        if not response:
            raise RuntimeError(f"the Java clients ended: {self._log.read_text('utf-8', 'replace')[-2000:]}")
        return response

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *error: object) -> None:
        self._process.kill()
        self._process.communicate()


class JavaClients(JavaProcess):
    """The process of Clients.java."""

    def __init__(self, log: Path) -> None:
        super().__init__([*java_with_jar(), "Clients"], log)

    @contextmanager
    def connected(self, topic: str, partitions: int, options: Mapping[str, object]) -> Iterator[None]:
        """The topic must be empty, because the consumers compare all its records with the sent ones."""
        chosen = {"topic": topic, "partitions": partitions, "consumers": 1, **options}
        self.ask("connect " + "\t".join(f"{key}={value}" for key, value in chosen.items()))
        yield
        self.ask("close")

    def run(self, target: Target | None, seconds: float, rate: int, max_records: int = 0) -> Run:
        def run() -> dict[str, Any]:
            found: dict[str, Any] = json.loads(self.ask(f"run {seconds} {rate} {max_records}"))
            return found

        return measured(target, run)

    def use(self, name: str) -> None:
        """Chooses the set of clients that the next calls connect, run or close. The other sets stay connected."""
        self.ask(f"use {name}")


@contextmanager
def null_brokers(brokers: int, topic: str, partitions: int) -> Iterator[str]:
    """The bootstrap address of NullBrokers.java."""
    command = [*java_with_jar(), "NullBrokers", str(brokers), topic, str(partitions)]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as process:
        assert process.stdout is not None
        yield process.stdout.readline().strip()
