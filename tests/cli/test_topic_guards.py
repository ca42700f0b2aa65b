"""Commands on topics do what their options say, or else fail."""

import time

import pytest

from kstore.cli.container.kafka_scripts import main as script
from kstore.testing import TopicRecord


@pytest.fixture
def run(kstore, kstore_broker):
    return lambda line: kstore(*line.split(), "-b", kstore_broker.bootstrap_servers)


@pytest.mark.parametrize(
    ("options", "difference"),
    [
        ("", None),
        ("-p 2 -r 1 -c cleanup.policy=delete,compact -c retention.ms=7d -c preallocate=FALSE", None),
        ("-p 3", "partitions=2 instead of 3"),
        ("-c retention.ms=-1", "retention.ms=604800000 instead of -1"),
        ("-c retention=1", "has no key retention;"),
    ],
)
def test_existing_topic_needs_the_named_settings(run, kstore_broker, options, difference):
    kstore_broker.create_topic("t", partitions=2, cleanup_policy="compact,delete")
    ran = run(f"topics create t --if-not-exists {options}")
    assert (ran.status, ran.out) == ((1, "") if difference else (0, "exists t\n"))
    assert (difference or "") in ran.err


def test_kafkas_script_takes_kafkas_spellings(kstore_broker):
    def run(*words):
        return script("kafka-topics.sh", [*words, "-bootstrap-server", kstore_broker.bootstrap_servers])

    create = ["--create", "-topic", "t", "--if-not-exists", "--config"]
    assert run("--describe", "--if-exists", "--topic=t") == 0
    assert [run(*create, each) for each in ("retention.ms = 5", "retention.ms=5", "retention.ms=6")] == [0, 0, 0]


def test_compacted_topic_with_records_grows_only_by_force(run, kstore_broker):
    kstore_broker.create_topic("t", cleanup_policy="compact")
    assert run("topics alter t -p 2").status == 0
    kstore_broker.fill("t", [TopicRecord("v", key="k")])
    ran = run("topics alter t -p 3")
    assert (ran.status, "--force" in ran.err, kstore_broker.topics["t"]) == (1, True, 2)
    assert (run("topics alter t -p 3 --force").status, kstore_broker.topics["t"]) == (0, 3)


@pytest.mark.parametrize(("until", "left"), [("1", 2), ("-1", 1), ("-90m", 2), ("beginning", 3), ("3", 0)])
def test_topic_is_emptied_up_to_a_position(run, kstore_broker, until, left):
    now_ms = round(1000 * time.time())
    kstore_broker.fill("t", [TopicRecord("v", timestamp_ms=now_ms - hours * 3_600_000) for hours in (2, 1, 0)])
    assert run(f"topics empty t --until {until} --json").rows[0]["offsets"] == 3 - left
    assert len(kstore_broker.read("t")) == left


def test_offset_beyond_one_end_empties_no_topic(run, kstore_broker):
    kstore_broker.fill("long", ["v"] * 5)
    kstore_broker.fill("short", ["v"])
    ran = run("topics empty long short --until 3")
    assert (ran.status, "short-0 ends at offset 1" in ran.err, len(kstore_broker.read("long"))) == (1, True, 5)


@pytest.mark.extended
def test_copies_need_no_list_of_brokers(kstore, kstore_cluster):
    kstore_cluster.create_topic("t", replicas=1)
    address = ["-b", kstore_cluster.bootstrap_servers]
    assert kstore("topics", "reassign", "t", "--copies", 3, "--execute", "--wait", 60, *address).status == 0
    assert len(kstore("topics", "describe", "t", "--json", *address).rows[0]["partitions"][0]["replicas"]) == 3
    kstore_cluster.faults.stop_broker(3)
    ran = kstore("topics", "reassign", "t", "--copies", 2, *address)
    assert (ran.status, "--brokers" in ran.err) == (1, True)


@pytest.mark.parametrize(
    "line",
    [
        "topics create t -p 200000",
        "topics create t -r 20000",
        "topics alter t -p 200000",
        pytest.param(f"topics empty {'x' * 40_000}", id="long name"),
        "consume t --grep a{99999999999}",
        pytest.param(f"consume t --grep {'(' * 5000}{')' * 5000}", id="nested groups"),
        "consume t --from 99999999999999999999",
    ],
)
def test_large_argument_is_a_usage_error(run, line):
    assert run(line).status == 2


@pytest.mark.parametrize(("zone", "is_refused"), [("UTC0", False), ("JST-9", True), ("GMT0BST,M3.5.0/1,M10.5.0", True)])
def test_time_needs_a_zone_unless_the_machine_is_in_utc(run, kstore_broker, request, zone, is_refused):
    kstore_broker.fill("t", ["v"])
    request.addfinalizer(time.tzset)
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("TZ", zone)
        time.tzset()
        ran = run("topics empty t --until 2024-01-01T12:00")
        assert (ran.status, "write 2024-01-01T12:00:00Z" in ran.err) == (2 * is_refused, is_refused)
        assert run("topics empty t --until 2024-01-01T12:00+09:00").status == 0
