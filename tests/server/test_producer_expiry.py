"""Producers expire by the broker's clock, whatever the timestamps of their records say."""

import pytest

from kstore.clock import ManualClock
from tests.fix_broker import batch

DAY_MS = 24 * 60 * 60 * 1000
OVERRIDES = {"log.retention.ms": "-1", "log.message.timestamp.after.max.ms": str(9 * DAY_MS)}


def send(broker, sequence, timestamp):
    data = batch(b"%d" % sequence, timestamp=timestamp, producer_id=7, producer_epoch=0, base_sequence=sequence)
    assert broker.connect().produce("t", data).error_code == 0


def known_producers(broker):
    broker.run(lambda app: app.tasks.do_all_that_is_due())
    return broker.call(lambda app: list(app.context.replicas.get("t", 0).log.producer_state.producers))


@pytest.mark.parametrize("event", ["check", "restart", "crash"])
def test_repeated_batch_with_old_timestamps_is_stored_once(start_broker, tmp_path, event):
    clock = ManualClock()
    old_ms = clock.now_ms() - 2 * DAY_MS
    broker = start_broker(overrides=OVERRIDES, clock=clock)
    broker.connect().create_topic("t")
    for sequence in (0, 1):  # on the general path, and on the short one
        send(broker, sequence, old_ms)
    if event != "check":
        broker.stop()
        if event == "crash":
            for name in (".kafka_cleanshutdown", "recovery-point-offset-checkpoint", "t-0/*.snapshot"):
                next((tmp_path / "data").glob(name)).unlink()
        broker = start_broker(overrides=OVERRIDES, clock=clock)
    known_producers(broker)
    clock.advance(hours=1)
    assert known_producers(broker) == [7]
    send(broker, 1, old_ms)
    assert broker.connect().values("t") == [b"0", b"1"]


@pytest.mark.parametrize("age_ms", [2 * DAY_MS, -5 * DAY_MS], ids=["past", "future"])
def test_idle_producer_expires_after_a_day_although_the_broker_restarts(start_broker, age_ms):
    clock = ManualClock()
    broker = start_broker(overrides=OVERRIDES, clock=clock)
    broker.connect().create_topic("t")
    send(broker, 0, clock.now_ms() - age_ms)
    clock.advance(hours=23)
    broker.stop()
    broker = start_broker(overrides=OVERRIDES, clock=clock)
    assert known_producers(broker) == [7]
    clock.advance(hours=1)
    assert known_producers(broker) == []
