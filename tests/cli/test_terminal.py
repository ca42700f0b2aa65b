"""Commands in a terminal: progress, typed records, --watch, and Ctrl-C."""

import os
import pty
import re
import signal
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager

import pytest

from kstore.cli.clients.pool import Pool
from kstore.cli.inspection.monitor import Monitor
from kstore.cli.terminal import progress
from kstore.cli.terminal.progress import Progress

pytestmark = pytest.mark.extended


class Terminal:
    def __init__(self, process: subprocess.Popen[bytes], descriptor: int) -> None:
        self.process, self.descriptor, self.text = process, descriptor, ""

    def wait_for(self, pattern: str) -> None:
        while not re.search(pattern, self.text):
            try:
                self.text += os.read(self.descriptor, 65536).decode()
            except OSError:
                raise AssertionError(f"ended without {pattern!r}: {self.text}") from None

    def interrupt(self) -> int:
        self.process.send_signal(signal.SIGINT)
        return self.process.wait(60)


@contextmanager
def terminal(brokers, command: str) -> Iterator[Terminal]:
    own, other = pty.openpty()
    words = [sys.executable, "-m", "kstore.cli.main", *command.split(), "-b", brokers.bootstrap_servers]
    with subprocess.Popen(
        words, stdin=other, stdout=other, stderr=other, env=os.environ | {"COLUMNS": "200"}
    ) as process:
        os.close(other)
        try:
            yield Terminal(process, own)
        finally:
            process.kill()
            os.close(own)


def test_progress_has_total_rate_and_time_left():
    shown = Progress("copying", 100 << 20)
    shown.advance(10 << 20)
    assert shown.line(10) == "copying: 10 % of 100.0 MiB, 1.0 MiB/s, 1:30 left"
    shown.total = 0
    assert shown.line(10) == "copying: 10.0 MiB, 1.0 MiB/s"


@pytest.mark.parametrize(
    ("command", "line"),
    [
        ("produce t -f lines -b {servers}", r"producing: \d+ % of 4 B, .*/s, 0:00 left"),
        ("consume t -o out.csv -b {servers}", r"saving: \[#+\] 100 % of 2 offsets, .* offsets/s, 0:00 left"),
        ("log verify {data}", r"verifying: 100 % of \d+ B, .*/s, 0:00 left"),
        ("log export {data} -o out.csv", r"exporting: 100 % of 2 offsets, .* offsets/s, 0:00 left"),
    ],
)
def test_long_commands_show_their_progress(kstore, start_kstore, tmp_path, monkeypatch, command, line):
    server = start_kstore()
    monkeypatch.chdir(tmp_path)
    (tmp_path / "lines").write_text("a\nb\n")
    kstore("produce", "t", "-f", "lines", "-b", server.bootstrap)
    monkeypatch.setattr(progress, "INTERVAL_S", 0)
    monkeypatch.setattr(sys.stderr, "isatty", lambda: True)
    ran = kstore(*command.format(servers=server.bootstrap, data=server.log_directory).split())
    assert re.search(line, ran.err)


def test_typed_records_get_no_progress_line(kstore_broker):
    kstore_broker.create_topic("t")
    with terminal(kstore_broker, "produce t") as shown:
        shown.wait_for("Press Ctrl-D to finish")
        for count in (1, 2):
            os.write(shown.descriptor, b"typed\n")
            kstore_broker.assert_topic("t", ["typed"] * count, quiet_s=0.25)
        os.write(shown.descriptor, b"\x04")
        shown.wait_for("wrote 2 records")
    assert "producing" not in shown.text


@pytest.mark.parametrize("form", [(), ("--keys",), ("-v",), ("-f", "%s")])
def test_terminal_gets_ordinary_text_unchanged(kstore, kstore_broker, monkeypatch, form):
    ordinary = "5\xa0€ 山田\u3000太郎 می\u200cخواهم 👩\u200d💻 \U0001fae9"
    kstore_broker.fill("t", [f"{ordinary}\x1b[2J\r\x9b\u202e"])
    command = ("consume", "t", "-e", "-b", kstore_broker.bootstrap_servers)
    assert r"5\xa0€" in kstore(*command, "-v").out
    monkeypatch.setattr(sys.stdout, "isatty", lambda: True)
    assert ordinary + r"\x1b[2J\r\x9b\u202e" in kstore(*command, *form).out


def test_watch_goes_on_when_a_broker_stops(kstore_cluster):
    kstore_cluster.fill("t", ["a"])
    with terminal(kstore_cluster, "cluster status --watch") as shown:
        shown.wait_for(r"DISK FREE[^\0]*records/s, lag 0")
        kstore_cluster.faults.stop_broker(1)
        shown.wait_for(r"1  not there[^\0]*\n0 records/s")
        assert shown.interrupt() == 130


def test_throttled_moves_go_on_after_an_interrupt(kstore, kstore_cluster):
    def throttles():
        return kstore("topics", "describe", "t", "--json", *servers).rows[0]["configs"]

    servers = ("-b", kstore_cluster.bootstrap_servers)
    kstore_cluster.create_topic("t", replicas=1, min_insync_replicas=1)
    kstore_cluster.fill("t", [bytes(100_000)] * 50)
    source = kstore_cluster.leader("t")
    target = source % 3 + 1
    with terminal(
        kstore_cluster, f"topics reassign t --replicas {target} --execute --throttle 1kB --wait 600"
    ) as shown:
        shown.wait_for(r"copying: \[[#.]+\] \d+ % of 4.8 MiB.* 0 of 1 partition moved")
        assert shown.interrupt() == 130
        shown.wait_for(r"the throttle stays[^\0]*the moves continue")
    assert throttles()["follower.replication.throttled.replicas"] == f"0:{target}"
    kstore("topics", "reassign", "t", "--replicas", target, "--execute", "--throttle", "2kB", *servers)
    assert throttles()["follower.replication.throttled.replicas"] == f"0:{target}"
    (monitor := Monitor(Pool(kstore_cluster.bootstrap_servers, 30))).refresh()
    (move,) = monitor.figures.overview()["moves"]
    assert (move["adding"], move["removing"]) == ([target], [source])
    assert move["copied"] < 5_000_000 < move["total"]
    for option in ("--cancel", "--unthrottle"):
        assert kstore("topics", "reassign", option, *servers).status == 0
    assert list(throttles()) == ["min.insync.replicas"]
    refused = kstore("topics", "reassign", "t", "--replicas", 9, "--execute", "--throttle", "1kB", *servers)
    assert (refused.status, list(throttles())) == (1, ["min.insync.replicas"])
    move = ("--replicas", target, "--execute", "--throttle", "1GB", "--wait", 60)
    assert kstore("topics", "reassign", "t", *move, *servers).status == 0
    assert (kstore_cluster.leader("t"), list(throttles())) == (target, ["min.insync.replicas"])


def test_progress_bar_shows_the_part_that_is_done():
    shown = Progress("copying", 100, has_bar=True)
    shown.advance(25)
    assert shown.line(5) == "copying: [#####...............] 25 % of 100 B, 5 B/s, 0:15 left"
