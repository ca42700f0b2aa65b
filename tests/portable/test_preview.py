"""Each feature of the portable build, once. `make test-preview` runs this file alone, on an installed kstore."""

import json
import os
import re
import sqlite3
import subprocess
import sys
import time
import urllib.request
from contextlib import closing, contextmanager
from pathlib import Path

import pytest

import kstore

PROGRAMS = Path(sys.executable).parent


def run(*words, text=""):
    return subprocess.check_output([PROGRAMS / "kstore", *map(str, words)], input=text, text=True, timeout=60)


@contextmanager
def serving(pattern, program, *words):
    """The first group of the pattern in the output of a running program."""
    command, lines = [PROGRAMS / program, *map(str, words)], []
    with subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True) as process:
        try:
            for line in process.stdout:
                lines.append(line)
                if found := re.search(pattern, line):
                    break
            else:
                pytest.fail("".join(lines))
            yield found[1]
        finally:
            process.terminate()
            process.communicate()


def test_log_with_a_table_a_cursor_and_a_backup(tmp_path):
    with kstore.Log.open(tmp_path / "log", cleanup_policy="compact") as log:
        for value in "abc":
            log.append(value, key="key")
        reading = kstore.Log.open(tmp_path / "log", readonly=True).read()
        log.compact()
        log.cursor("reader").reset(3)
        assert (log.table()["key"], list(reading)[-1].value) == (b"c", b"c")
        for _ in range(2):
            kstore.backup(tmp_path / "log", tmp_path / "copy")
    with kstore.Log.open(tmp_path / "copy") as copy:
        assert copy.cursor("reader").offset == copy.end_offset == 3


WORKER = """
import sys, kstore
with kstore.Log.open(sys.argv[1], shared=True) as log, log.queue("jobs") as queue:
    for _ in range(200):
        log.append("job")
        with queue.take() as job:
            print(job.offset)
"""


def test_processes_share_a_log_and_its_queue(tmp_path):
    workers = [subprocess.Popen([sys.executable, "-c", WORKER, tmp_path], stdout=subprocess.PIPE) for _ in range(3)]
    assert sorted(int(word) for each in workers for word in each.communicate()[0].split()) == list(range(600))


def test_database_beside_a_log_keeps_its_lock(tmp_path):
    with kstore.Log.open(tmp_path) as log, log.queue("jobs"), closing(sqlite3.connect(tmp_path / "db")) as database:
        database.execute("begin exclusive")
        log.delete_finished("jobs")
        other = "import sqlite3, sys; sqlite3.connect(sys.argv[1], timeout=0).execute('begin exclusive')"
        assert b"locked" in subprocess.run([sys.executable, "-c", other, tmp_path / "db"], capture_output=True).stderr


def test_fixture_with_the_command_line_and_the_console(kstore_broker):
    servers = kstore_broker.bootstrap_servers
    run("produce", "-b", servers, "orders", text="tea\n")
    kstore_broker.assert_topic("orders", ["tea"])
    with serving(r"(http://\S+)", "kstore", "console", "-b", servers, "--listen", "127.0.0.1:0") as url:
        opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
        url, _, token = url.partition("#token=")
        opener.addheaders = [("Authorization", f"Bearer {token}")]
        deadline = time.monotonic() + 60
        while "orders" not in (page := json.dumps(json.load(opener.open(url + "api/pages/topics")))):
            assert time.monotonic() < deadline, page  # The console answers before it has its first figures.


def test_cluster_of_the_fixtures_survives_a_broker(kstore_cluster):
    kstore_cluster.fill("words", ["a", "b"])
    kstore_cluster.faults.stop_broker(leader := kstore_cluster.leader("words"))
    kstore_cluster.fill("words", ["c"])
    kstore_cluster.faults.start_broker(leader)
    kstore_cluster.assert_topic("words", ["a", "b", "c"])


@pytest.mark.extended
def test_standalone_broker_with_tls_keeps_its_records(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    run("certs", "localhost,127.0.0.1")
    settings = ["listeners=SSL://127.0.0.1:0", "inter.broker.listener.name=SSL", f"log.dirs={os.getcwd()}/data"]
    settings += ["ssl.keystore.type=PEM", "ssl.keystore.location=certs/localhost.pem"]
    Path("server.properties").write_text("\n".join(settings))
    client = ["-X", "security.protocol=SSL", "-X", "ssl.ca.location=certs/ca.pem"]
    for value in ("tea", "cake"):
        with serving(r"ready.*?(127\.0\.0\.1:\d+)", "kstore-server", "server.properties") as address:
            run("produce", "-b", address, "orders", *client, text=value)
            read = run("consume", "-b", address, "orders", "--exit-at-end", *client)
    assert read == "tea\ncake\n"
    run("log", "verify", "data")
