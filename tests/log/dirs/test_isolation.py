"""An unexpected exception in one log does not keep the periodic work from the next log."""

from pathlib import Path
from typing import Any

import pytest

from kstore.log.cleaner import cleaner
from kstore.log.config import LogConfig
from kstore.log.dirs.manager import LogManager
from kstore.log.partition.partition_log import PartitionLog
from kstore.model import TopicPartition
from tests.fix_broker import batch

NOW = 1_700_000_000_000
DAY_MS = 86_400_000


@pytest.mark.parametrize(
    ("owner", "name"),
    [
        (PartitionLog, "remove_expired_producers"),
        (PartitionLog, "delete_old_segments"),
        (PartitionLog, "release_descriptors"),
        (PartitionLog, "begin_flush"),
        (PartitionLog, "roll"),
        (cleaner, "cleanable_part"),
    ],
)
def test_each_log_gets_its_turn(tmp_path: Path, monkeypatch: pytest.MonkeyPatch, owner: object, name: str) -> None:
    manager = LogManager([str(tmp_path)], LogConfig(cleanup_policy=("compact",), segment_ms=1000))
    logs = {manager.get_or_create(TopicPartition("orders", number), now_ms=NOW) for number in range(3)}
    for log in logs:
        data = bytearray(batch(b"value", key=b"key", timestamp=NOW))
        log.append_as_leader(data, 0, len(data), leader_epoch=0, now_ms=NOW)
    asked = set()

    def fail(*arguments: Any, **_options: Any) -> None:
        asked.update(each for each in arguments if isinstance(each, PartitionLog))
        raise RuntimeError("unexpected")

    with monkeypatch.context() as patched:
        patched.setattr(owner, name, fail)
        manager.run_due(NOW)
        manager.run_due(NOW + DAY_MS)
    assert asked == logs
    assert manager.close(NOW + DAY_MS) == []
