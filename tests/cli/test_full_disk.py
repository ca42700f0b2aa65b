"""A deletion or a lower limit that leaves a disk full says so."""

import pytest

from kstore.cli.admin import full_disks
from kstore.log.storage.disk_space import DiskSpace
from kstore.testing.waiting import wait_for
from tests.fix_broker import Client, batch


@pytest.fixture
def broker(start_broker, monkeypatch):
    """It has two records in one segment of the topic `t`."""
    monkeypatch.setattr(full_disks, "WAIT_S", 0)
    started = start_broker()
    with Client(started.port) as client:
        client.create_topic("t")
        for _ in range(2):
            client.produce("t", batch(bytes(1000)))
    return started


@pytest.mark.parametrize(
    "command",
    [
        ("topics", "alter", "t", "-c", "retention.bytes=1500"),
        ("topics", "empty", "t", "--until", "1"),
        ("cluster", "config", "--set", "log.retention.bytes=1500"),
    ],
    ids=lambda command: command[1],
)
def test_change_that_frees_nothing_names_what_would(kstore, broker, monkeypatch, caplog, command):
    monkeypatch.setattr(DiskSpace, "measure", lambda *_: True)
    broker.call(lambda app: setattr(app.logs.dirs[0].space, "is_full", True))
    ran = kstore(*command, "-b", f"127.0.0.1:{broker.port}")
    assert ran.status == 0
    assert "is still full. t keeps 2" in ran.err
    assert "only whole segments are deleted" in ran.err
    assert "`kstore topics empty t` frees it" in ran.err
    broker.call(lambda app: app.logs.free_space_soon())
    wait_for("the broker's warning", lambda: "only whole segments are deleted" in caplog.text)


def test_change_on_a_disk_with_space_warns_of_nothing(kstore, broker):
    assert not kstore("topics", "alter", "t", "-c", "retention.bytes=1500", "-b", f"127.0.0.1:{broker.port}").err
