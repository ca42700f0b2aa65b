"""The number of local segments of a quiet partition."""

import pytest

from kstore.clock import ManualClock
from kstore.server.remote import releasing
from tests.fix_broker import batch
from tests.fix_tiered import value_of


@pytest.mark.parametrize(("local_bytes", "segments"), [("1000000", 5), ("-2", 12)])
def test_only_a_local_byte_limit_bounds_the_hourly_segments(tiered, monkeypatch, local_bytes, segments):
    monkeypatch.setattr(releasing, "SMALL_SEGMENTS", 3)
    tiered.clock = ManualClock(1000)
    tiered.create(segment_bytes="1000000", retention_bytes="1000000", local_retention_bytes=local_bytes)
    for _ in range(12):
        tiered.clock.advance(seconds=3601)
        offset = tiered.settle().list_offset(-1)[1]
        tiered.client.produce("t", batch(value_of(offset), timestamp=tiered.clock.now_ms()))
    assert tiered.settle().look(lambda partition: len(partition.log.segments)) == segments
    assert tiered.read() == list(range(12))
