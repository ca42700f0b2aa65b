"""The defaults of a broker, and the topics of a store."""

import pytest

import kstore
from tests.fix_broker import Client
from tests.ordinary.clients import BROKER_RESOURCE
from tests.server.shares.share_clients import configure

DAY_MS = 86_400_000


@pytest.fixture
def clock():
    return kstore.ManualClock()


def prepare(path, clock, defaults, *, broker_id="", **options):
    """The broker creates the topic, so it has only these options of its own."""
    with kstore.Broker(path, clock=clock) as broker, Client(broker.port) as client:
        assert configure(client, broker_id, defaults, resource_type=BROKER_RESOURCE) == "NONE"
        broker.create("prices", segment_bytes=200, **options)


def values_after(days, path, clock, values):
    with kstore.LogStore.open(path, clock=clock, background=False) as store:
        log = store.log("prices")
        for value in values:
            log.append(value, key="tea")
        for _ in range(2):
            clock.advance(hours=12 * days)
            store.tend()
        return [record.value for record in log]


@pytest.mark.parametrize("broker_id", ["", "1"])
def test_store_honours_the_compaction_lag_of_the_broker(tmp_path, clock, broker_id):
    lag = {"log.cleaner.min.compaction.lag.ms": 30 * DAY_MS}
    prepare(tmp_path, clock, lag, broker_id=broker_id, cleanup_policy="compact", min_cleanable_dirty_ratio=0.01)
    assert values_after(16, tmp_path, clock, [b"1", b"2", b"3"]) == [b"1", b"2", b"3"]
    assert values_after(32, tmp_path, clock, []) == [b"3"]


@pytest.mark.parametrize(("default_ms", "kept_hours"), [(30 * DAY_MS, 24 * 29), (1000, 23)])
def test_store_keeps_tombstones_for_the_longer_time(tmp_path, clock, default_ms, kept_hours):
    prepare(tmp_path, clock, {"log.cleaner.delete.retention.ms": default_ms}, cleanup_policy="compact")
    with kstore.LogStore.open(tmp_path, clock=clock) as store:
        log = store.log("prices")
        log.append(None, key="tea")
        counts = []
        for hours in (0, kept_hours, 48):
            clock.advance(hours=hours)
            log.compact()
            counts.append(len(list(log)))
    assert counts == [1, 1, 0]


@pytest.mark.parametrize(
    ("defaults", "options"),
    [
        ({"log.retention.ms": 1000}, {}),
        ({"log.retention.bytes": 1}, {}),
        ({"log.cleanup.policy": "compact"}, {}),
        ({"log.cleanup.policy": "compact,delete", "log.retention.ms": 1000}, {}),
        ({"log.cleanup.policy": "compact"}, {"retention_ms": 1000}),
    ],
)
def test_store_removes_nothing_because_of_a_default(tmp_path, clock, defaults, options):
    prepare(tmp_path, clock, defaults, **options)
    assert values_after(60, tmp_path, clock, [b"1", b"2", b"3"] * 3) == [b"1", b"2", b"3"] * 3


@pytest.mark.parametrize("key", ["log.cleaner.max.compaction.lag.ms", "log.roll.ms"])
def test_store_compacts_no_earlier_because_of_a_default(tmp_path, clock, key):
    with kstore.Broker(tmp_path, clock=clock) as broker, Client(broker.port) as client:
        assert configure(client, "", {key: 60_000}, resource_type=BROKER_RESOURCE) == "NONE"
        broker.create("prices", cleanup_policy="compact")
    for value in (b"1", b"2", b"3"):
        values = values_after(1, tmp_path, clock, [value])
    assert values == [b"1", b"2", b"3"]


def test_store_honours_the_other_defaults(tmp_path, clock):
    prepare(tmp_path, clock, {"message.max.bytes": 3_000_000, "log.flush.interval.messages": 1})
    with kstore.LogStore.open(tmp_path) as store:
        store.create("large")
        (log := store.log("large")).append(bytes(2_000_000))
        assert log.flushed_offset == 1


@pytest.mark.parametrize("was_single", [False, True])
@pytest.mark.parametrize(
    "config", [{"log.retention.ms": "1000"}, {"log.retention.bytes": "1"}, {"log.cleanup.policy": "compact"}]
)
def test_no_default_of_a_broker_removes_the_records_of_a_store(tmp_path, clock, config, was_single):
    if was_single:
        kstore.Log.open(tmp_path).close()
    with kstore.LogStore.open(tmp_path, clock=clock) as store:
        store.create("log", exist_ok=True)
        store.configure("log", segment_bytes=200)
        for _ in range(10):
            store.log("log").append("value", key="tea")
    with kstore.Broker(tmp_path, clock=clock, config=config) as broker:
        clock.advance(days=8)
        broker.tend()
        assert len(list(broker.log("log"))) == 10
