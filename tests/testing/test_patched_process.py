"""Brokers in a process whose tests replace parts of the standard library."""

import re
import subprocess
import sys
from pathlib import Path
from unittest import mock

import pytest
from confluent_kafka import Producer

import kstore
from kstore.testing import EphemeralBroker, EphemeralCluster
from kstore.testing.waiting import poll
from tests.testing.helpers import run_pytest

UNDER_GEVENT = """
from gevent import monkey
monkey.patch_all(thread={thread})
import kstore, kstore.testing
for start in (kstore.Broker, kstore.testing.EphemeralBroker, kstore.testing.EphemeralCluster):
    try:
        start()
    except kstore.errors.ConfigError as error:
        print(error)
"""


@pytest.mark.extended
@pytest.mark.parametrize("thread", [True, False])
def test_start_under_gevent_fails_at_once_and_names_the_way_out(thread: bool) -> None:
    output = subprocess.check_output([sys.executable, "-c", UNDER_GEVENT.format(thread=thread)], text=True, timeout=60)
    assert output.count("gevent has monkey-patched; start it in a process of its own with `kstore-server --eph") == 3
    assert output.count("pass process=True") == 3


GEVENT_SUITE = """
import logging, gevent
from confluent_kafka import Producer

def test_greenlets_run_while_the_test_waits(kstore_broker, kstore_cluster, caplog):
    caplog.set_level(logging.INFO)
    def write(brokers):
        producer = Producer(brokers.client_config())
        producer.produce("orders", "tea")
        producer.flush()
    for brokers in (kstore_broker, kstore_cluster):
        gevent.spawn_later(0.01, write, brokers)
        reader = gevent.spawn(brokers.read, "orders", at_least=1, timeout_s=60)
        brokers.assert_topic("orders", ["tea"], timeout_s=60)
        assert len(reader.get()) == 1
    assert "orders" in caplog.text

def test_issuer_responds_while_a_client_blocks(kstore_issuer, new_kstore_broker):
    broker = new_kstore_broker(config=kstore_issuer.broker_config())
    producer = Producer(broker.client_config() | kstore_issuer.client_config("alice"))
    producer.produce("orders", "tea")
    assert producer.flush(60) == 0
"""


@pytest.mark.extended
@pytest.mark.parametrize("thread", [True, False])
def test_fixtures_work_under_gevent(thread: bool, tmp_path: Path) -> None:
    (tmp_path / "conftest.py").write_text(f"from gevent import monkey\nmonkey.patch_all({thread=})")
    output = run_pytest(tmp_path, GEVENT_SUITE, "-Wignore::Warning:gevent", "-Wignore:Monkey")
    assert output.splitlines()[-1].startswith("2 passed"), output


# The mocks are in place before kstore is imported, and before the child starts.
UNDER_MOCKS = """
import asyncio, contextlib, logging, socket, time
from unittest import mock
from confluent_kafka import Producer

NAMES = '''threading.Thread threading.Event threading.Lock threading.RLock threading.Timer _thread.start_new_thread
    time.time time.monotonic time.sleep time.perf_counter time.time_ns socket.socket socket.socketpair
    socket.create_connection select.select subprocess.Popen subprocess.run os.read os.write os.kill os.pipe os.fork
    os.posix_spawn os.getpid asyncio.get_running_loop asyncio.to_thread'''
socket.setdefaulttimeout(0.0001)
records = []
logging.root.addHandler(handler := logging.Handler())
handler.emit = records.append
logging.root.setLevel(logging.INFO)
loop = asyncio.new_event_loop()
loop.time = time.monotonic  # the loop itself would call the mock
with contextlib.ExitStack() as stack:
    mocks = {name: stack.enter_context(mock.patch(name)) for name in NAMES.split()}
    from kstore.testing import EphemeralBroker
    with EphemeralBroker(process=True) as broker:
        fault = broker.faults.delay(0.01, api="Produce")
        producer = Producer(broker.client_config())
        producer.produce("orders", "tea")
        assert producer.flush(60) == 0
        fault.wait()
        broker.fill("orders", ["milk"])
        broker.restore(broker.snapshot())
        broker.assert_topic("orders", ["tea", "milk"])
        stack.enter_context(mock.patch("os.environ", {}))
        assert len(loop.run_until_complete(broker.read_async("orders"))) == 2
        broker.reset()
assert any("loaded" in each.getMessage() for each in records)
print(*(name for name, each in mocks.items() if each.called))
"""


def test_forwarding_survives_mocks_of_threads_clocks_sockets_and_processes() -> None:
    called = subprocess.check_output([sys.executable, "-c", UNDER_MOCKS], text=True, timeout=120).split()
    assert set(called) <= {"threading.RLock"}  # the lock of a `Future`


def test_waits_do_not_call_a_mocked_time_sleep() -> None:
    results = iter([False, False, True])
    with mock.patch("time.sleep") as sleep:
        assert poll(lambda: next(results), 60)
    sleep.assert_not_called()


@pytest.mark.parametrize("start", [EphemeralBroker, EphemeralCluster])
def test_brokers_do_not_call_a_mocked_asyncio_sleep(start: type[EphemeralBroker]) -> None:
    # The error ends a task that would otherwise never give the event loop back.
    with mock.patch("asyncio.sleep", side_effect=AssertionError) as sleep, start() as brokers:
        producer = Producer({"bootstrap.servers": brokers.bootstrap_servers, "log_level": 0})
        brokers.create_topic("t")
        producer.produce("t", b"value")
        assert producer.flush(60) == 0
        brokers.assert_topic("t", ["value"])
    sleep.assert_not_called()


def test_no_module_looks_up_the_name_that_tests_mock() -> None:
    sources = Path(kstore.__file__).parent.rglob("*.py")
    found = [
        str(each) for each in sources if re.search(r"asyncio\.sleep|from asyncio import .*sleep", each.read_text())
    ]
    assert found == [], "write `from asyncio.tasks import sleep`"
