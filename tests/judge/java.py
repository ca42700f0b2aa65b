"""Java processes that judge kstore: how a JVM of a Kafka version is started, and one that runs its tools.

Everything listens on 127.0.0.1 and ends by its own process id.
"""

import atexit
import fcntl
import functools
import os
import random
import select
import shutil
import socket
import struct
import subprocess
import tempfile
import threading
import time
from collections.abc import Callable, Sequence
from pathlib import Path
from types import TracebackType
from typing import NamedTuple, Self

from tests.judge import home

# Short-lived and lightly loaded JVMs: start-up counts, not peak speed. Benchmarks bring flags of their own.
QUICK_JVM = ("-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-Xshare:auto", "-XX:-UsePerfData", "-Xmn32m")


class JudgeError(Exception):
    """A process of the judge failed, did not come up or answered too late; the message ends with its log."""


class Ports:
    """Ports outside the range from which the kernel takes ports for clients. Each is given out once.

    A server that is stopped for a while has no socket that would keep others from its port. So this process locks one
    byte per port in a file that all test processes of this user share. The locks end with the process.
    """

    FIRST, LAST = 15000, 31999

    def __init__(self) -> None:
        path = Path(tempfile.gettempdir()) / f"kstore-test-ports-{os.getuid()}"
        # Stays open: closing it would release the locks.
        self._claims = path.open("ab")
        self._given: set[int] = set()
        self._random = random.SystemRandom()  # tests may seed the common one

    def take(self) -> int:
        for _ in range(1000):
            port = self._random.randint(self.FIRST, self.LAST)
            if port not in self._given and self._claim(port) and is_free(port):
                return port
        raise JudgeError(f"no free port between {self.FIRST} and {self.LAST}")

    def _claim(self, port: int) -> bool:
        try:
            fcntl.lockf(self._claims, fcntl.LOCK_EX | fcntl.LOCK_NB, 1, port)
        except OSError:
            return False
        self._given.add(port)
        return True


def is_free(port: int) -> bool:
    with socket.socket() as probe:
        try:
            probe.bind(("127.0.0.1", port))
        except OSError:
            return False
    return True


@functools.cache
def _ports(process_id: int) -> Ports:
    return Ports()


def free_port() -> int:
    """A free port that no other caller gets."""
    # A forked process has none of its parent's locks.
    return _ports(os.getpid()).take()


def wait_until(condition: Callable[[], bool], *, timeout: float, what: str, interval: float = 0.02) -> None:
    """Returns when `condition` holds; JudgeError naming `what` when it does not within `timeout` seconds."""
    deadline = time.monotonic() + timeout
    while not condition():
        if time.monotonic() > deadline:
            raise JudgeError(f"waited {timeout:.0f} s in vain: {what}")
        time.sleep(interval)


def is_quick(flags: Sequence[str]) -> bool:
    """Whether the JVM belongs to a test. A benchmark starts Kafka as its users do."""
    return set(QUICK_JVM) <= set(flags)


def java_command(version: str, *, heap: str, log_level: str = "WARN", flags: Sequence[str] = QUICK_JVM) -> list[str]:
    jars = home.jar_directory(version)
    archive = class_archive(version)
    is_archived = is_quick(flags) and archive.exists()
    return [
        "java",
        f"-Xmx{heap}",
        *flags,
        *([f"-XX:SharedArchiveFile={archive}", "-Xlog:cds=off"] if is_archived else []),
        f"-Djudge.log.level={log_level}",
        f"-Dlog4j.configuration=file:{home.JUDGE / 'log4j.properties'}",
        f"-Dlog4j2.configurationFile={home.JUDGE / 'log4j2.properties'}",
        "-cp",
        f"{jars}/*:{compiled_tool_server(version)}",  # must begin with the class path of the archive
    ]


def class_archive(version: str) -> Path:
    """The file of class_archives.py. It fits only one installation of Java and one copy of the jars."""
    sources = (Path(shutil.which("java") or "java"), home.jar_directory(version) / ".complete")
    stamps = "-".join(str(int(source.stat().st_mtime)) for source in sources)
    return home.cache_directory() / f"classes-{version}-{stamps}.jsa"


def compiled_tool_server(version: str) -> Path:
    """The directory of our own Java's classes, compiled again only when a source is newer."""
    sources = sorted([*home.JUDGE.glob("*.java"), *home.SEED.glob("*.java")])
    classes = home.cache_directory() / f"tool-server-{version}"
    compiled = classes / "ToolServer.class"
    newest = max(source.stat().st_mtime for source in sources)
    if compiled.exists() and compiled.stat().st_mtime > newest:
        return classes
    staging = classes.with_name(f"{classes.name}.{os.getpid()}")
    jars = home.jar_directory(version)
    # The lab's machines run these classes with Debian's Java.
    command = ["javac", "--release", "17", "-cp", f"{jars}/*", "-d", str(staging), *map(str, sources)]
    done = subprocess.run(command, capture_output=True, text=True, timeout=120)
    if done.returncode:
        raise JudgeError(f"javac: {done.stderr}")
    classes.mkdir(exist_ok=True)
    # Each rename is atomic, because several test processes may do this at once. ToolServer's class comes last, and
    # marks the build as complete.
    for file in sorted(staging.glob("*.class"), key=lambda file: file.name == compiled.name):
        file.replace(classes / file.name)
    shutil.rmtree(staging)
    return classes


class ToolResult(NamedTuple):
    code: int
    out: str
    err: str


class ToolServer:
    """One JVM that runs the command-line tools of one Kafka version, one after the other."""

    def __init__(self, version: str) -> None:
        self.version = version
        self._process: subprocess.Popen[bytes] | None = None

    def run(
        self, main_class: str, *arguments: object, stdin: str = "", timeout: float = 60, check: bool = True
    ) -> ToolResult:
        """Runs a tool to its end. JudgeError when it fails (unless `check` is False) or passes `timeout`."""
        words = [main_class, *map(str, arguments)]
        result = self._ask(words, stdin, timeout)
        if check and result.code:
            raise JudgeError(f"{' '.join(words)}: exit code {result.code}\n{result.out}\n{result.err}")
        return result

    def _ask(self, words: list[str], stdin: str, timeout: float) -> ToolResult:
        if self._process is None or self._process.poll() is not None:
            self._start()
        process = self._process
        assert process is not None
        assert process.stdin is not None
        request = struct.pack(">i", len(words))
        for text in (*words, stdin):
            encoded = text.encode()
            request += struct.pack(">i", len(encoded)) + encoded
        deadline = time.monotonic() + timeout
        try:
            process.stdin.write(request)
            process.stdin.flush()
            (code,) = struct.unpack(">i", self._read(4, deadline))
            out, err = self._read_text(deadline), self._read_text(deadline)
        except (JudgeError, OSError) as lost:
            self.close()
            raise JudgeError(f"{' '.join(words)}: {lost}") from lost
        return ToolResult(code, out, err)

    def _start(self) -> None:
        command = [*java_command(self.version, heap="512m"), "ToolServer"]
        self._process = subprocess.Popen(
            command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL
        )

    def _read(self, size: int, deadline: float) -> bytes:
        assert self._process is not None
        assert self._process.stdout is not None
        descriptor = self._process.stdout.fileno()
        parts = []
        while size:
            ready, _, _ = select.select([descriptor], [], [], max(0.0, deadline - time.monotonic()))
            if not ready:
                raise JudgeError("no answer in time")
            part = os.read(descriptor, size)
            if not part:
                raise JudgeError("the JVM ended")
            parts.append(part)
            size -= len(part)
        return b"".join(parts)

    def _read_text(self, deadline: float) -> str:
        (size,) = struct.unpack(">i", self._read(4, deadline))
        return self._read(size, deadline).decode("utf-8", "replace")

    def close(self) -> None:
        process, self._process = self._process, None
        if process is None:
            return
        assert process.stdin is not None
        assert process.stdout is not None
        process.kill()
        process.wait()
        process.stdin.close()
        process.stdout.close()

    def __enter__(self) -> Self:
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        self.close()


_TOOL_LOCK = threading.Lock()


@functools.cache
def _common_tool_server(version: str, process_id: int) -> ToolServer:
    server = ToolServer(version)
    atexit.register(server.close)
    return server


def run_tool(version: str, main_class: str, *arguments: object) -> ToolResult:
    """Runs a short tool in a JVM that all threads of this process share."""
    with _TOOL_LOCK:
        return _common_tool_server(version, os.getpid()).run(main_class, *arguments)
