"""A broker whose system refuses further threads (`ulimit -u`, `pids.max`) is only slower."""

import sys

from tests.fix_broker import Client, batch
from tests.judge.java import free_port
from tests.judge.kstore import KstoreServer

PARTITIONS = 16
# The real limit does not apply to root. Only the threads that accept requests for metrics may start here.
WITHOUT_THREADS = """
import sys, threading
from kstore.server.main import main

def start(thread, start=threading.Thread.start):
    if thread.name != "metrics":
        raise RuntimeError("can't start new thread")
    start(thread)

threading.Thread.start = start
sys.exit(main(sys.argv[sys.argv.index("--data-dir"):]))
"""


def test_replay_and_stop_need_no_further_thread(tmp_path):
    options = ["--metrics-port", str(free_port())]
    with KstoreServer(tmp_path / "data", wrapper=[sys.executable, "-c", WITHOUT_THREADS], options=options) as server:
        with Client(server.port) as client:
            client.create_topic("t", PARTITIONS)
            for value in (b"1", b"2", b"3"):
                for partition in range(PARTITIONS):
                    assert client.produce("t", batch(value), partition=partition).error_code == 0
        server.kill()
        server.start()
        with Client(server.port) as client:
            for partition in range(PARTITIONS):
                assert client.values("t", partition=partition) == [b"1", b"2", b"3"]
                assert client.produce("t", batch(b"4"), partition=partition).error_code == 0
        server.stop()
    assert (server.log_directory / ".kafka_cleanshutdown").exists()
    assert server.log_text().rstrip().endswith("stopped")
    assert "Traceback" not in server.log_text()
