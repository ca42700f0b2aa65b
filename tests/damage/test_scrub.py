"""The scrub of a real process: its options, its signal, and its progress over a restart."""

import json
import signal

import pytest

import kstore
from kstore.server.main import main
from tests.damage.harm import flip
from tests.judge.java import wait_until
from tests.judge.kstore import KstoreServer


@pytest.fixture
def data(tmp_path):
    with kstore.LogStore.open(tmp_path / "data") as store:
        store.create("orders", segment_bytes=2000)
        log = store.log("orders")
        for _ in range(100):
            log.append(bytes(500))
    flip(tmp_path / "data/orders-0" / f"{0:020}.log", 100)
    return tmp_path / "data"


def wait_for_line(server, text, count=1):
    log = server.log_directory.with_name("data.run") / "server.log"
    wait_until(lambda: log.read_text().count(text) >= count, timeout=60, what=text)
    return log.read_text()


def test_round_and_known_damage_outlive_a_restart(data):
    with KstoreServer(data, options=["--scrub-rate", "100kB"]) as server:
        wait_for_line(server, "orders-0: offsets 0 to 0 have no sound copy")
        server.stop()
    assert json.loads((data / ".kstore_scrub").read_text())["damaged"] == [["orders", 0, 0]]
    with KstoreServer(data, options=["--scrub-rate", "1GiB"]) as server:
        assert "scrub goes on" in wait_for_line(server, "scrub complete")
        wait_for_line(server, "have no sound copy", count=2)


def test_signal_starts_a_round_although_the_scrub_is_off(data):
    with KstoreServer(data, options=["--scrub-rate", "0"]) as server:
        wait_until((data / ".kstore_scrub").exists, timeout=60, what="the state of the scrub")
        assert "scrub begins" not in wait_for_line(server, "ready")
        server.signal(signal.SIGUSR1)
        wait_for_line(server, "offsets 0 to 0 are damaged")


@pytest.mark.parametrize(("option", "value"), [("--scrub-rate", "fast"), ("--scrub-interval", "7")])
def test_bad_option_is_named(tmp_path, capsys, option, value):
    with pytest.raises(SystemExit):
        main(["--data-dir", str(tmp_path), option, value])
    assert f"{option}: {value!r}" in capsys.readouterr().err
