"""The size and age of segments follow the partition and its retention."""

import pytest

from kstore.log.config import LogConfig
from kstore.log.segment.roll_limits import roll_limits
from kstore.model import TopicPartition
from tests.log.build import TP

MIB, GIB = 1 << 20, 1 << 30
MINUTE_MS, HOUR_MS, WEEK_MS = 60_000, 3_600_000, 604_800_000
UNLIMITED = LogConfig(retention_ms=-1, has_strict_limits=True)
TIERED = {"remote_storage_enable": True, "segment_bytes": 64 * MIB, "segment_ms": HOUR_MS}


@pytest.mark.parametrize(
    ("fields", "sealed_bytes", "expected"),
    [
        ({}, 0, 8 * MIB),
        ({}, 300 * MIB, 100 * MIB),
        ({}, 100 * GIB, GIB),
        ({"retention_bytes": 40 * MIB}, GIB, 10 * MIB),
        ({"retention_bytes": 100 * GIB}, 300 * MIB, 100 * MIB),
        ({"retention_bytes": 0}, GIB, MIB),
        ({"cleanup_policy": ("compact", "delete")}, 0, 8 * MIB),
        (TIERED, 0, 64 * MIB),
        ({**TIERED, "local_retention_bytes": 100 * MIB, "retention_bytes": GIB}, 0, 25 * MIB),
        ({**TIERED, "retention_bytes": 100 * MIB}, 0, 25 * MIB),
        ({**TIERED, "local_retention_bytes": 0}, 0, 8 * MIB),
    ],
)
def test_size_is_about_a_quarter_of_the_partition(fields, sealed_bytes, expected):
    assert 0.75 * expected <= roll_limits(UNLIMITED._replace(**fields), TP, [sealed_bytes]).max_bytes <= expected


@pytest.mark.parametrize(
    ("fields", "expected"),
    [
        ({}, WEEK_MS),
        ({"retention_ms": MINUTE_MS}, 15_000),
        ({"retention_ms": 0}, 10_000),
        ({"retention_ms": 52 * WEEK_MS}, WEEK_MS),
        ({**TIERED, "local_retention_ms": HOUR_MS, "retention_ms": WEEK_MS}, 15 * MINUTE_MS),
        ({**TIERED, "local_retention_ms": 0}, 5 * MINUTE_MS),
    ],
)
def test_age_is_about_a_quarter_of_the_retention(fields, expected):
    assert 0.75 * expected <= roll_limits(UNLIMITED._replace(**fields), TP).max_age_ms <= expected


@pytest.mark.parametrize(
    "fields",
    [
        {"has_strict_limits": False},
        {"cleanup_policy": ("compact",)},
        {"is_segment_bytes_set": True, "is_segment_ms_set": True},
    ],
)
def test_other_logs_keep_kafkas_limits(fields):
    config = UNLIMITED._replace(retention_ms=MINUTE_MS, retention_bytes=MIB, **fields)
    assert roll_limits(config, TP)[:2] == (GIB, WEEK_MS)


def test_partitions_do_not_roll_at_once():
    limits = [roll_limits(UNLIMITED._replace(retention_ms=HOUR_MS), TopicPartition("t", each)) for each in range(100)]
    assert len({each.max_bytes for each in limits}) > 20 < len({each.max_age_ms for each in limits})
