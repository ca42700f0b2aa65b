"""The table of safe defaults, and the values that a broker derives from it."""

import pytest

from kstore.log.segment.roll_limits import roll_limits
from kstore.model import LONG_MAX, TopicPartition
from kstore.server.config.config_keys import OWN_KEYS, broker_key
from kstore.server.config.describe_config import describe_broker
from kstore.server.config.dynamic_config import check_topic
from kstore.server.config.safe_defaults import NO_DELIVERY_LIMIT, SAFE_DEFAULTS
from kstore.server.config.server_config import ServerConfig
from kstore.server.groups.group_configs import DEAD_LETTER_TOPIC, DELIVERY_LIMIT, GROUP_KEYS, describe_group
from kstore.server.main import main
from kstore.server.metadata.catalog import describe_applied, log_config

HOUR_MS, WEEK_MS = 3_600_000, 604_800_000
CLUSTER = "zookeeper.connect=localhost:2181"
KAFKA = "kstore.defaults=kafka"
AHEAD, LAG, MIN_ISR = "message.timestamp.after.max.ms", "max.compaction.lag.ms", "min.insync.replicas"


def config_with(*overrides):
    return ServerConfig.from_arguments("data", 0, overrides)


def applied(key, own, *overrides, replicas=1):
    (entry,) = describe_applied(own, config_with(*overrides), replicas, [key])
    return int(entry.value)


@pytest.mark.parametrize("name", [name for name in SAFE_DEFAULTS if " " not in name and name != "transaction.version"])
def test_table_has_kafkas_value_and_its_key_selects_it(name):
    key = OWN_KEYS.get(name) or broker_key(name) or GROUP_KEYS[name]
    config = config_with(CLUSTER, KAFKA)
    assert key.default == config.default_of(key) == SAFE_DEFAULTS[name].kafkas_value
    assert config.safe_defaults == {}


@pytest.mark.parametrize(
    ("own", "overrides", "expected"),
    [
        ({}, [], -1),
        ({}, [KAFKA], WEEK_MS),
        ({}, ["log.retention.hours=168"], WEEK_MS),
        ({}, ["log.retention.minutes=60"], HOUR_MS),
        ({}, ["log.retention.bytes=1000"], -1),
        ({"retention.ms": "5"}, [], 5),
    ],
)
def test_records_are_kept_until_somebody_sets_a_retention(own, overrides, expected):
    assert applied("retention.ms", own, *overrides) == expected


@pytest.mark.parametrize(
    ("own", "overrides", "expected"),
    [
        ({}, [], LONG_MAX),
        ({"retention.ms": "5"}, [], HOUR_MS),
        ({}, ["log.retention.hours=1"], HOUR_MS),
        ({"retention.ms": "-1"}, ["log.retention.hours=1"], LONG_MAX),
        ({"retention.ms": "5", "cleanup.policy": "compact"}, [], LONG_MAX),
        ({"remote.storage.enable": "true", "local.retention.ms": "5"}, [], HOUR_MS),
        ({"retention.ms": "5", AHEAD: str(LONG_MAX)}, [], LONG_MAX),
        ({"retention.ms": "5", "message.timestamp.difference.max.ms": "7"}, [], LONG_MAX),
        ({"retention.ms": "5"}, [f"log.{AHEAD}=7"], 7),
        ({"retention.ms": "5"}, [KAFKA], LONG_MAX),
    ],
)
def test_only_a_retention_by_time_limits_future_timestamps(own, overrides, expected):
    assert applied(AHEAD, own, *overrides) == expected


@pytest.mark.parametrize(
    ("own", "overrides", "is_smaller", "is_younger"),
    [
        ({}, [], True, True),
        ({}, [KAFKA], False, False),
        ({"segment.bytes": str(2**30)}, [], False, True),
        ({"segment.ms": str(WEEK_MS)}, [], True, False),
        ({}, [f"log.segment.bytes={2**30}"], False, True),
        ({}, ["log.roll.hours=168"], True, False),
        ({"cleanup.policy": "compact"}, [], False, False),
    ],
)
def test_segments_follow_the_retention_unless_their_keys_are_set(own, overrides, is_smaller, is_younger):
    limits = roll_limits(log_config(config_with(*overrides), {"retention.ms": "60000", **own}), TopicPartition("t", 0))
    assert (limits.max_bytes < 2**30, limits.max_age_ms < WEEK_MS) == (is_smaller, is_younger)


@pytest.mark.parametrize(
    ("own", "overrides", "expected"),
    [
        ({}, [], WEEK_MS),
        ({"min.compaction.lag.ms": str(2 * WEEK_MS)}, [], 2 * WEEK_MS),
        ({}, [f"log.cleaner.min.compaction.lag.ms={2 * WEEK_MS}"], 2 * WEEK_MS),
        ({"min.compaction.lag.ms": "0"}, [f"log.cleaner.min.compaction.lag.ms={2 * WEEK_MS}"], WEEK_MS),
        ({LAG: "5"}, [], 5),
        ({}, [KAFKA], LONG_MAX),
    ],
)
def test_longest_compaction_lag_rises_with_the_shortest(own, overrides, expected):
    check_topic(own, config_with(*overrides))
    assert applied(LAG, own, *overrides) == expected


@pytest.mark.parametrize(
    ("own", "overrides", "expected"),
    [({}, [], [1, 1, 2, 2]), ({}, [KAFKA], [1] * 4), ({}, [f"{MIN_ISR}=2"], [2] * 4), ({MIN_ISR: "1"}, [], [1] * 4)],
)
def test_min_isr_depends_on_the_replicas_unless_it_is_set(own, overrides, expected):
    assert [applied(MIN_ISR, own, CLUSTER, *overrides, replicas=count) for count in (1, 2, 3, 5)] == expected


@pytest.mark.parametrize(
    ("own", "overrides", "expected"),
    [
        ({}, [], NO_DELIVERY_LIMIT),
        ({DEAD_LETTER_TOPIC: "dlq.jobs"}, [], 5),
        ({DELIVERY_LIMIT: "3"}, [], 3),
        ({DEAD_LETTER_TOPIC: "dlq.jobs"}, [f"group.{DELIVERY_LIMIT}=4"], 4),
        ({}, [KAFKA], 5),
    ],
)
def test_share_group_has_a_delivery_limit_only_on_request(own, overrides, expected):
    (entry,) = describe_group(own, config_with(*overrides), [DELIVERY_LIMIT])
    assert int(entry.value) == expected


def test_broker_describes_the_values_that_apply():
    values = {each.name: each.value for each in describe_broker(config_with())}
    assert (values["log.retention.hours"], values["offsets.retention.minutes"]) == ("-1", "2147483647")
    assert (values[f"log.{AHEAD}"], values[MIN_ISR], values["default.replication.factor"]) == (str(LONG_MAX), "1", "1")


def test_check_lists_only_the_defaults_that_differ_for_the_file(tmp_path, capsys):
    def listed(*overrides):
        assert main(["--check", "--data-dir", str(tmp_path), *(f"--override={each}" for each in overrides)]) == 0
        return {line[2:].partition(":")[0] for line in capsys.readouterr().out.splitlines() if line.startswith("# ")}

    assert listed() - listed("log.retention.ms=5") == {"log.retention.hours"}
    assert listed(CLUSTER) - listed() == {"default.replication.factor", MIN_ISR}
    assert listed(KAFKA) == set()


@pytest.mark.parametrize(
    ("own", "overrides", "expected"),
    [
        ({}, [], 32 << 20),
        ({"max.message.bytes": "50000000"}, [], 50_000_000),
        ({}, ["message.max.bytes=50000000"], 50_000_000),
        ({"max.message.bytes": "2147483647"}, [], 2147483639),
        ({"max.decompressed.message.bytes": "7"}, [], 7),
        ({}, ["max.decompressed.message.bytes=7"], 7),
        ({}, [KAFKA], 2147483639),
    ],
)
def test_compressed_record_may_be_as_large_as_an_uncompressed_one(own, overrides, expected):
    assert applied("max.decompressed.message.bytes", own, *overrides) == expected


@pytest.mark.parametrize(
    ("overrides", "expected"),
    [
        ([], "300000"),
        ([KAFKA], "30000"),
        (["group.share.record.lock.duration.ms=20000"], "20000"),
        (["group.share.max.record.lock.duration.ms=60000"], "60000"),
        (["group.share.max.record.lock.duration.ms=3600000"], "300000"),
    ],
)
def test_lock_lasts_five_minutes_unless_the_broker_allows_less(overrides, expected):
    (entry,) = describe_group({}, config_with(*overrides), ["share.record.lock.duration.ms"])
    assert entry.value == expected
