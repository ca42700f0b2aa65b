"""The warning of a log that keeps a segment for each `segment.ms`."""

import pytest

from kstore.log.cleaner.small_segments import MANY
from tests.log.build import NOW, TP
from tests.log.cleaner.compacted import COMPACT, clean, roll, write
from tests.log.memory_log import MemoryLog

MINUTE = 60_000
YEAR = 365 * 24 * 60 * MINUTE


@pytest.mark.parametrize(("policy", "warnings"), [(("compact", "delete"), 1), (("compact",), 0)])
def test_many_small_segments_are_named_once_with_the_keys_to_change(caplog, policy, warnings):
    config = COMPACT._replace(cleanup_policy=policy, segment_ms=MINUTE, retention_ms=YEAR)
    log = MemoryLog.create(TP._replace(topic="-".join(policy)), config, now_ms=NOW)
    for number in range(MANY + 10):
        now_ms = NOW + 2 * MINUTE * number
        write(log, [(b"%d" % number, b"value")], timestamp=now_ms)
        roll(log, now_ms=now_ms)
        clean(log, now_ms=now_ms)
    lines = [line for line in caplog.messages if "many small segments" in line]
    assert ["segment.ms" in line and "retention.ms" in line for line in lines] == [True] * warnings
    assert (len(log.segments) > MANY) == bool(warnings)
