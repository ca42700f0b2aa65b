"""The process: how it starts, refuses to start, and stops."""

import asyncio
import os
import pty
import re
import signal
import socket
import subprocess
import sys
from contextlib import suppress
from pathlib import Path

import pytest

from kstore.server.app import App
from kstore.server.config.server_config import ServerConfig
from tests.fix_kstore import StartKstore
from tests.judge.java import wait_until
from tests.judge.kstore import KstoreServer

CLEAN = ".kafka_cleanshutdown"


def run(*arguments: str) -> subprocess.CompletedProcess[str]:
    return subprocess.run(
        [sys.executable, "-m", "kstore.server.main", *arguments], capture_output=True, text=True, timeout=30
    )


def test_check_opens_neither_logs_nor_ports(tmp_path: Path) -> None:
    with socket.create_server(("127.0.0.1", 0)) as taken:
        port = str(taken.getsockname()[1])
        done = run("--check", "--data-dir", str(tmp_path / "data"), "--port", port, "--override", "num.io.threads=4")
    values = [f"listeners=PLAINTEXT://127.0.0.1:{port}", f"log.dirs={tmp_path / 'data'}", "num.io.threads=4"]
    shown = [line for line in done.stdout.splitlines() if not line.startswith("#")]
    assert (done.returncode, shown) == (0, [*values, "the configuration is valid"])
    assert "num.io.threads" in done.stderr
    assert list(tmp_path.iterdir()) == []


def test_check_names_a_wrong_key(tmp_path: Path) -> None:
    done = run("--check", "--data-dir", str(tmp_path), "--override", "log.retention.hour=1")
    assert (done.returncode, done.stdout) == (2, "")
    assert "did you mean log.retention.hours?" in done.stderr


def test_ready_broker_logs_one_line(start_kstore: StartKstore, tmp_path: Path) -> None:
    server = start_kstore(tmp_path / "data")
    ready = [line for line in server.log_file.read_text().splitlines() if " ready " in line]
    assert len(ready) == 1
    assert re.search(
        rf"version=\S+ listeners=PLAINTEXT://127.0.0.1:{server.port} log.dirs={tmp_path}/data partitions=0 "
        r"started_ms=\d+",
        ready[0],
    )


@pytest.mark.parametrize("number", [signal.SIGTERM, signal.SIGINT, signal.SIGHUP])
def test_a_signal_stops_the_broker_cleanly(start_kstore: StartKstore, number: signal.Signals) -> None:
    server = start_kstore()
    assert not (server.log_directory / CLEAN).exists()
    server.signal(number)
    assert server.wait_for_end(10) == 0
    assert (server.log_directory / CLEAN).exists()


def test_closed_terminal_stops_the_broker_cleanly(tmp_path: Path) -> None:
    data = tmp_path / "data"
    process, terminal = pty.fork()
    if process == 0:
        os.execv(sys.executable, [sys.executable, "-m", "kstore.server.main", "--data-dir", str(data), "--port", "0"])
    said = b""
    while b" ready " not in said:
        said += os.read(terminal, 4096)
    os.close(terminal)
    with suppress(ProcessLookupError):
        os.kill(process, signal.SIGHUP)  # as a shell does beside the kernel
    _, status = os.waitpid(process, 0)
    assert os.waitstatus_to_exitcode(status) == 0
    assert (data / CLEAN).exists()


def test_broker_that_nohup_started_outlives_its_terminal(tmp_path: Path) -> None:
    server = KstoreServer(tmp_path / "data", wrapper=("nohup",))
    with server:
        server.signal(signal.SIGHUP)
        server.signal(signal.SIGQUIT)  # handled after SIGHUP, so its output shows that the process lives
        wait_until(lambda: "Current thread" in server.log_file.read_text(), timeout=30, what="the threads' stacks")
        with socket.create_connection(("127.0.0.1", server.port), timeout=30):
            pass
        server.signal(signal.SIGTERM)
        assert server.wait_for_end(10) == 0


def test_broker_starts_with_standard_error_closed(tmp_path: Path) -> None:
    server = KstoreServer(tmp_path / "data", wrapper=("sh", "-c", 'exec "$@" 2>&-', "sh"))
    with server:
        server.signal(signal.SIGTERM)
        assert server.wait_for_end(10) == 0


def test_a_second_signal_ends_the_broker_at_once(tmp_path: Path) -> None:
    async def ask_twice() -> list[int]:
        app = App(ServerConfig.from_arguments(str(tmp_path), 0))
        codes: list[int] = []
        app.ask_to_stop(codes.append)
        assert app.stopping.is_set()
        assert codes == []
        app.ask_to_stop(codes.append)
        return codes

    assert asyncio.run(ask_twice()) == [1]


def test_a_directory_in_use_refuses_the_start_and_is_named(start_kstore: StartKstore) -> None:
    server = start_kstore()
    refused = run("--data-dir", str(server.log_directory), "--port", "0")
    assert refused.returncode == 1
    assert f"failed to acquire the lock {server.log_directory}/.lock" in refused.stderr
    assert "Traceback" not in refused.stderr


def test_a_port_in_use_refuses_the_start_and_leaves_the_directory_free(tmp_path: Path) -> None:
    with socket.create_server(("127.0.0.1", 0)) as taken:
        port = taken.getsockname()[1]
        refused = run("--data-dir", str(tmp_path / "data"), "--port", str(port))
    assert refused.returncode == 1
    assert f"cannot listen on PLAINTEXT://127.0.0.1:{port}" in refused.stderr
    assert "Traceback" not in refused.stderr


@pytest.mark.parametrize(
    ("arguments", "said"),
    [
        (["--data-dir", "x", "--override", "log.retention.hours=soon"], "log.retention.hours"),
        (["--data-dir", "x", "--override", "no.such.key=1"], "no.such.key"),
        (["--data-dir", "x", "--override", "nonsense"], "nonsense"),
        (["missing.properties"], "missing.properties"),
        ([], "--data-dir"),
        (["some.properties", "--data-dir", "x"], "--data-dir"),
    ],
)
def test_bad_arguments_are_named_and_end_with_code_2(arguments: list[str], said: str) -> None:
    refused = run(*arguments)
    assert refused.returncode == 2
    assert said in refused.stderr
    assert "Traceback" not in refused.stderr


def test_when_every_log_directory_has_failed_the_broker_ends_with_an_error(tmp_path: Path) -> None:
    async def lose_the_disk() -> App:
        app = App(ServerConfig.from_arguments(str(tmp_path / "data"), 0))
        await app.start()
        for log_dir in app.logs.dirs:
            log_dir.fail("a test", OSError(5, "Input/output error"))
        await app.tasks.tend_logs()
        await app.stop()
        return app

    app = asyncio.run(lose_the_disk())
    assert app.stopping.is_set()
    assert app.failure == "every log directory has failed"
    assert not (tmp_path / "data" / CLEAN).exists()
