"""A program that lives for a moment frees space: in `tend` and `close`, and never in `open`."""

import asyncio
from pathlib import Path

import pytest

import kstore

DAY = 86_400_000


def has_secret(path: Path) -> bool:
    return any(b"secret" in file.read_bytes() for file in path.rglob("*.log*"))


@pytest.fixture
def clock(tmp_path: Path) -> kstore.ManualClock:
    """The time ten days after a log in `tmp_path` got a record."""
    clock = kstore.ManualClock()
    with kstore.Log.open(tmp_path, clock=clock, retention_ms=DAY) as log:
        log.append("secret", key="k")
    clock.advance(days=10)
    return clock


@pytest.mark.parametrize("background", [False, True])
@pytest.mark.parametrize("tends", [False, True])
def test_retention_runs_in_tend_and_close(tmp_path, clock, background, tends):
    with kstore.Log.open(tmp_path, clock=clock, background=background, retention_ms=DAY) as log:
        assert log.start_offset == 0
        if tends:
            log.tend()
            assert log.start_offset == 1
    assert has_secret(tmp_path) != (background or tends)
    with kstore.Log.open(tmp_path) as log:
        assert log.append("next") == 1


def test_empty_log_is_not_from_the_future_of_a_manual_clock(tmp_path, caplog):
    kstore.Log.open(tmp_path, clock=kstore.ManualClock(), retention_ms=DAY).close()
    assert not caplog.text


def test_async_close_does_retention(tmp_path, clock):
    async def main():
        await (await kstore.AsyncLog.open(tmp_path, clock=clock, retention_ms=DAY)).close()

    asyncio.run(main())
    assert not has_secret(tmp_path)


def test_program_without_the_options_deletes_nothing(tmp_path, clock):
    for kind in (kstore.Log, kstore.LogStore):
        with kind.open(tmp_path, clock=clock) as opened:
            opened.tend()
        assert has_secret(tmp_path)


@pytest.mark.parametrize("how", ["retention", "delete_before", "delete"])
def test_store_frees_all_partitions(tmp_path, how):
    clock = kstore.ManualClock()
    with kstore.LogStore.open(tmp_path, clock=clock) as store:
        store.create("t", partitions=40, retention_ms=DAY if how == "retention" else -1)
        for number in range(40):
            store.log("t", number).append("secret")
            if how == "delete_before":
                store.log("t", number).delete_before(1)
        if how == "delete":
            store.delete("t")
    clock.advance(days=10)
    kstore.LogStore.open(tmp_path, clock=clock).close()
    assert not has_secret(tmp_path)


def test_store_keeps_a_topic_that_its_broker_compacts_by_default(tmp_path):
    clock = kstore.ManualClock()
    with kstore.Broker(tmp_path, clock=clock, config={"log.cleanup.policy": "compact"}) as broker:
        broker.create("t", retention_ms=DAY)
        broker.log("t").append("secret", key="k")
        broker.log("t").compact()
    clock.advance(days=10)
    with kstore.LogStore.open(tmp_path, clock=clock) as store:
        store.tend()
    assert has_secret(tmp_path)


def test_store_applies_retention_only_to_a_topic_that_names_its_policy(tmp_path):
    clock = kstore.ManualClock()
    with kstore.Broker(tmp_path, clock=clock, config={"log.cleanup.policy": "compact"}) as broker:
        broker.create("t", retention_ms=DAY)
        broker.log("t").append("secret", key="k")
    with kstore.LogStore.open(tmp_path, clock=clock) as store:
        clock.advance(days=10)
        store.tend()
    assert has_secret(tmp_path)
    (tmp_path / ".kstore_keep").touch()  # as earlier releases left it
    with kstore.LogStore.open(tmp_path, clock=clock) as store:
        with pytest.raises(kstore.InvalidConfigError, match="also pass cleanup_policy"):
            store.configure("t", retention_ms=DAY)
        store.configure("t", cleanup_policy="delete")
    assert not has_secret(tmp_path)


def test_broker_keeps_its_interval(tmp_path):
    with kstore.Broker(tmp_path, clock=kstore.ManualClock()) as broker:
        broker.log("t").append("secret", timestamp_ms=broker.clock.now_ms() - 30 * DAY)
        broker.tend()
    kstore.LogStore.open(tmp_path).close()
    assert has_secret(tmp_path)


def test_delete_before_survives_a_kill(tmp_path):
    log = kstore.Log.open(tmp_path, background=False)
    log.extend(["a", "b", "c"])
    log.delete_before(2)
    log._host.abandon()
    with kstore.Log.open(tmp_path) as log:
        assert [record.value for record in log] == [b"c"]
