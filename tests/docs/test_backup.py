"""The steps of docs/failures/restore.md keep the records that they promise to keep."""

import re

from kstore.clock import ManualClock
from tests.fix_broker import batch
from tests.judge.home import REPOSITORY


def test_overrides_after_a_restore_of_the_metadata_delay_retention_by_an_hour(start_broker):
    steps = (REPOSITORY / "docs/failures/restore.md").read_text().partition("## Only the metadata log")[2]
    overrides = dict(re.findall(r"--override ([\w.]+)=(\w+)", steps))
    clock = ManualClock()
    with (broker := start_broker(clock=clock)).connect() as client:
        client.create_topic("old", retention_ms="1000")
        client.produce("old", batch(b"x", timestamp=clock.now_ms()))
    broker.stop()
    clock.advance(days=30)
    broker = start_broker(clock=clock, overrides=overrides)
    broker.wait_for(lambda app: bool(app.logs._due))
    assert broker.call(lambda app: app.logs._due["retention"]) - clock.monotonic_ms() == 3_600_000
    assert broker.call(lambda app: app.logs.logs["old", 0].log_start_offset) == 0
    clock.advance(hours=1)
    broker.wait_for(lambda app: app.logs.logs["old", 0].log_start_offset == 1)
