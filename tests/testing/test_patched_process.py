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
