"""Brokers in a process whose tests replace parts of the standard library."""

import subprocess
import sys
from unittest import mock

import pytest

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


@pytest.mark.parametrize("thread", [True, False])
def test_start_under_gevent_fails_at_once_and_names_the_way_out(thread: bool) -> None:
    output = subprocess.check_output([sys.executable, "-c", UNDER_GEVENT.format(thread=thread)], text=True, timeout=60)
    assert output.count("gevent has monkey-patched; start it in a process of its own with `kstore-server --eph") == 3


def test_waits_do_not_call_a_mocked_time_sleep() -> None:
    results = iter([False, False, True])
    with mock.patch("time.sleep") as sleep:
        assert poll(lambda: next(results), 60)
    sleep.assert_not_called()
