"""`kstore groups`: committed offsets, members, offset resets and deletions."""

import json
import uuid
from collections.abc import Iterator
from contextlib import closing, contextmanager
from typing import Any
from unittest.mock import ANY

import pytest
from confluent_kafka import Consumer

from tests.cli.run import Kstore, commit
from tests.judge.heartbeats import JOIN, GroupClient
from tests.judge.java import wait_until
from tests.judge.kafka import KafkaBroker
from tests.judge.tools import KafkaTools
from tests.server.shares.share_clients import REJECT, Queue

pytestmark = pytest.mark.extended

SLOW_KAFKA = [pytest.mark.kafka, pytest.mark.slow]


@pytest.fixture
def group() -> str:
    return f"group-{uuid.uuid4().hex[:12]}"


@pytest.fixture
def filled(kstore: Kstore, bootstrap: str, topic: str, tmp_path: Any) -> str:
    """Creates a topic with two partitions of ten records each, with timestamps one second apart."""
    kstore("topics", "create", topic, "--partitions", 2, "-b", bootstrap)
    lines = tmp_path / "lines"
    for partition in range(2):
        times = range(1_700_000_000_000, 1_700_000_010_000, 1000)
        lines.write_text("".join(f'{{"value": "v", "timestamp": {timestamp}}}\n' for timestamp in times))
        assert kstore("produce", topic, "-f", lines, "--json", "-p", partition, "-b", bootstrap).status == 0
    return topic


@contextmanager
def member(bootstrap: str, group: str, topic: str, protocol: str = "classic") -> Iterator[Consumer]:
    """A consumer that has been assigned its partitions."""
    config = {"group.id": group, "client.id": "the-client", "group.protocol": protocol}
    consumer = Consumer({"bootstrap.servers": bootstrap, **config})
    consumer.subscribe([topic])

    def has_partitions() -> bool:
        consumer.poll(0.1)
        return bool(consumer.assignment())

    wait_until(has_partitions, timeout=30, what="partitions are assigned")
    yield consumer
    consumer.close()


def committed(kstore: Kstore, bootstrap: str, group: str) -> dict[tuple[str, int], int]:
    (row,) = kstore("groups", "describe", group, "--json", "-b", bootstrap).rows
    return {(found["topic"], found["partition"]): found["committed"] for found in row["offsets"]}


def test_offsets_are_described_with_their_lag(kstore: Kstore, bootstrap: str, filled: str, group: str) -> None:
    commit(bootstrap, group, filled, {0: 4, 1: 10})
    ran = kstore("groups", "describe", group, "--json", "-b", bootstrap)
    assert ran.status == 0
    (row,) = ran.rows
    assert (row["group"], row["state"], row["members"]) == (group, "Empty", [])
    offsets = [(found["partition"], found["committed"], found["end_offset"], found["lag"]) for found in row["offsets"]]
    assert offsets == [(0, 4, 10, 6), (1, 10, 10, 0)]
    lines = kstore("groups", "describe", group, "-b", bootstrap).out.splitlines()
    assert lines[0] == f"{group}: Empty, 0 members"
    assert lines[2].split()[:5] == [filled, "0", "4", "10", "6"]
    assert lines[3].split() == [filled, "1", "10", "10", "0", "-", "-", "-"]


def test_members_are_described(kstore: Kstore, bootstrap: str, filled: str, group: str) -> None:
    with member(bootstrap, group, filled):
        (row,) = kstore("groups", "describe", group, "--json", "-b", bootstrap).rows
        assert row["state"] == "Stable"
        (found,) = row["members"]
        assert found["client"] == "the-client"
        assert found["partitions"] == [f"{filled}-0", f"{filled}-1"]
        assert {offset["member"] for offset in row["offsets"]} == {found["member"]}
        text = kstore("groups", "describe", group, "--members", "-b", bootstrap).out
        assert text.startswith(f"{group}: Stable, 1 member\nMEMBER ")
        assert found["member"] in text
        listed = kstore("groups", "list", "--json", "-b", bootstrap).rows
        figures = [(row["state"], row["members"], row["lag"]) for row in listed if row["group"] == group]
        assert figures == [("Stable", 1, 20)]


def test_groups_are_listed(kstore: Kstore, bootstrap: str, filled: str, group: str) -> None:
    commit(bootstrap, group, filled, {0: 1})
    rows = kstore("groups", "list", "--json", "-b", bootstrap).rows
    figures = {"state": "Empty", "type": "Classic", "members": 0, "lag": 19, "uncommitted": 1}
    assert {"group": group, **figures} in rows
    assert group in kstore("groups", "list", "-b", bootstrap).out
    (described,) = kstore("groups", "describe", group, "--json", "-b", bootstrap).rows
    assert [(each["committed"], each["lag"]) for each in described["offsets"]] == [(1, 9), (None, 10)]


@pytest.mark.parametrize(
    ("where", "expected"),
    [
        (("--to", "beginning"), [0, 0]),
        (("--to", "end"), [10, 10]),
        (("--to", "3"), [3, 3]),
        (("--to", "99"), [10, 10]),
        (("--to", "-4"), [6, 6]),
        (("--to", "2023-11-14T22:13:27Z"), [7, 7]),
        (("--by", "2"), [6, 10]),
        (("--by", "-3"), [1, 6]),
    ],
)
def test_offsets_are_reset(
    kstore: Kstore, bootstrap: str, filled: str, group: str, where: tuple[str, str], expected: list[int]
) -> None:
    commit(bootstrap, group, filled, {0: 4, 1: 9})
    shown = kstore("groups", "reset-offsets", group, "--topic", filled, *where, "-b", bootstrap)
    assert shown.status == 0
    assert "nothing was changed: add --execute" in shown.err
    assert committed(kstore, bootstrap, group) == {(filled, 0): 4, (filled, 1): 9}
    done = kstore("groups", "reset-offsets", group, "--all-topics", *where, "--execute", "--json", "-b", bootstrap)
    assert done.status == 0
    assert [(row["partition"], row["committed"], row["new"], row["executed"]) for row in done.rows] == [
        (0, 4, expected[0], True),
        (1, 9, expected[1], True),
    ]
    assert committed(kstore, bootstrap, group) == {(filled, 0): expected[0], (filled, 1): expected[1]}


def test_reset_offsets_creates_a_group(kstore: Kstore, bootstrap: str, filled: str, group: str) -> None:
    ran = kstore("groups", "reset-offsets", group, "--topic", f"{filled}:1", "--to", "5", "--execute", "-b", bootstrap)
    assert ran.status == 0
    assert committed(kstore, bootstrap, group) == {(filled, 0): None, (filled, 1): 5}


def test_group_with_members_is_neither_reset_nor_deleted(
    kstore: Kstore, bootstrap: str, filled: str, group: str
) -> None:
    with member(bootstrap, group, filled):
        ran = kstore("groups", "reset-offsets", group, "--topic", filled, "--to", "end", "--execute", "-b", bootstrap)
        assert ran.status == 1
        assert (
            ran.err
            == f"kstore: {group} has 1 member: stop them first, because offsets can only be reset for an empty group\n"
        )
        ran = kstore("groups", "delete", group, "-b", bootstrap)
        assert (ran.status, ran.err) == (1, f"kstore: {group}: has members: stop them first\n")


def test_groups_are_deleted(kstore: Kstore, bootstrap: str, filled: str, group: str) -> None:
    commit(bootstrap, group, filled, {0: 1})
    ran = kstore("groups", "delete", group, f"{group}-missing", "-b", bootstrap)
    assert (ran.status, ran.out) == (1, f"deleted {group}\n")
    assert f"{group}-missing: there is no such group" in ran.err
    ran = kstore("groups", "describe", group, "-b", bootstrap)
    assert ran.status == 1
    assert "there is no such group" in ran.err


def test_consuming_as_a_group_continues_at_committed_offsets(
    kstore: Kstore, bootstrap: str, filled: str, group: str
) -> None:
    first = kstore("consume", filled, "--group", group, "-n", 7, "--json", "-b", bootstrap)
    assert len(first.rows) == 7
    rest = kstore("consume", filled, "--group", group, "-e", "--json", "-b", bootstrap)
    read = {(row["partition"], row["offset"]) for row in first.rows + rest.rows}
    assert len(rest.rows) == 13
    assert len(read) == 20
    assert committed(kstore, bootstrap, group) == {(filled, 0): 10, (filled, 1): 10}


@pytest.mark.parametrize(
    ("arguments", "expected"),
    [
        (("reset-offsets", "g", "--topic", "t"), "give either --to or --by"),
        (("reset-offsets", "g", "--topic", "t", "--to", "end", "--by", "1"), "give either --to or --by"),
        (("reset-offsets", "g", "--to", "end"), "give either --topic or --all-topics"),
        (("describe",), "the following arguments are required: GROUP"),
    ],
)
def test_wrong_command_line_gives_one_line(kstore: Kstore, arguments: tuple[str, ...], expected: str) -> None:
    ran = kstore("groups", *arguments)
    assert (ran.status, ran.out) == (2, "")
    assert expected in ran.err
    assert len(ran.err.splitlines()) == 1


@pytest.mark.slow
@pytest.mark.kafka
def test_output_matches_kafkas_tool(
    kstore: Kstore, kafka_39: KafkaBroker, tools_39: KafkaTools, topic: str, group: str, tmp_path: Any
) -> None:
    (tmp_path / "lines").write_text("a\nb\nc\n")
    kstore("produce", topic, "-f", tmp_path / "lines", "-b", kafka_39.bootstrap)
    kstore("groups", "reset-offsets", group, "--topic", topic, "--to", "1", "--execute", "-b", kafka_39.bootstrap)
    main = "org.apache.kafka.tools.consumer.group.ConsumerGroupCommand"
    printed = tools_39.run(main, "--bootstrap-server", kafka_39.bootstrap, "--describe", "--group", group)
    (line,) = [line.split() for line in printed.splitlines() if line.startswith(group)]
    assert line[1:6] == [topic, "0", "1", "3", "2"]


@pytest.mark.parametrize(
    "bootstrap", ["kstore_server", pytest.param("kafka_4", marks=pytest.mark.kafka)], indirect=True
)
def test_all_commands_work_with_a_group_of_the_consumer_protocol(
    kstore: Kstore, bootstrap: str, filled: str, group: str
) -> None:
    commit(bootstrap, group, filled, {0: 4, 1: 10})
    reset = ("groups", "reset-offsets", group, "--all-topics", "--to", "beginning", "--execute", "-b", bootstrap)
    with member(bootstrap, group, filled, "consumer"):
        assert {
            "group": group,
            "state": "Stable",
            "type": "Consumer",
            "members": 1,
            "lag": ANY,
            "uncommitted": ANY,
        } in kstore("groups", "list", "--json", "-b", bootstrap).rows
        (row,) = kstore("groups", "describe", group, "--json", "-b", bootstrap).rows
        (found,) = row["members"]
        assert (row["assignor"], found["partitions"]) == ("uniform", [f"{filled}-0", f"{filled}-1"])
        assert [(each["lag"], each["member"]) for each in row["offsets"]] == [
            (6, found["member"]),
            (0, found["member"]),
        ]
        assert "has 1 member" in kstore(*reset).err
        assert "has members" in kstore("groups", "delete", group, "-b", bootstrap).err
    assert kstore(*reset).status == 0
    assert committed(kstore, bootstrap, group) == {(filled, 0): 0, (filled, 1): 0}
    assert kstore("groups", "delete", group, "-b", bootstrap).status == 0


def test_consumer_group_whose_partitions_move_is_reconciling(kstore: Kstore, kstore_broker: Any) -> None:
    kstore_broker.create_topic("t", partitions=2)
    address = kstore_broker.bootstrap_servers
    with GroupClient(kstore_broker.port) as client:
        client.wait_for_coordinator()
        for member_id in "ab":
            client.heartbeat(member_id, 0, **JOIN)
    assert [row["state"] for row in kstore("groups", "list", "--json", "-b", address).rows] == ["Reconciling"]
    assert kstore("groups", "describe", "g", "-b", address).out.startswith("g: Reconciling, 2 members")


@pytest.mark.parametrize("error", ["NOT_COORDINATOR", "COORDINATOR_LOAD_IN_PROGRESS"])
def test_offsets_are_reset_while_the_coordinator_moves(kstore: Kstore, new_kstore_broker, error: str) -> None:
    broker = new_kstore_broker()
    broker.fill("t", ["a", "b"])
    for api in ("OffsetFetch", "DescribeGroups", "OffsetCommit"):
        broker.faults.error(error, api=api)
    ran = kstore("groups", "reset-offsets", "g", "--topic", "t", "--to", 1, "--execute", "-b", broker.bootstrap_servers)
    assert (ran.status, broker.committed_offsets("g")) == (0, {("t", 0): 1})


def test_list_waits_for_a_broker_that_loads_its_groups(kstore: Kstore, kstore_broker) -> None:
    kstore_broker.fill("t", ["a", "b"])
    commit(address := kstore_broker.bootstrap_servers, "g", "t", {0: 1})
    kstore_broker.faults.error("COORDINATOR_LOAD_IN_PROGRESS", api="ListGroups", times=2)
    ran = kstore("groups", "list", "--json", "-b", address)
    assert (ran.status, ran.err, [each["group"] for each in ran.rows]) == (0, "", ["g"])


@pytest.mark.parametrize("api", ["FindCoordinator", "DescribeGroups", "OffsetFetch", "DeleteGroups"])
def test_group_is_described_and_deleted_while_its_coordinator_fails(kstore: Kstore, kstore_broker, api: str) -> None:
    kstore_broker.fill("t", ["a", "b"])
    commit(address := kstore_broker.bootstrap_servers, "g", "t", {0: 1})
    kstore_broker.faults.error("COORDINATOR_NOT_AVAILABLE", api=api, times=2)
    assert committed(kstore, address, "g") == {("t", 0): 1}
    assert kstore("groups", "delete", "g", "-b", address) == (0, "deleted g\n", "")


def test_dead_leader_ends_the_commands_that_need_its_offsets(kstore: Kstore, kstore_broker) -> None:
    kstore_broker.fill("t", ["a"])
    commit(address := kstore_broker.bootstrap_servers, "g", "t", {0: 0})
    kstore_broker.faults.disconnect(api="ListOffsets", times=None)
    for command in ("topics describe t", "groups describe g", "groups reset-offsets g --all-topics --to end --execute"):
        assert kstore(*command.split(), "-b", address) == (1, "", "kstore: no leader has sent the offsets of t-0\n")


@pytest.mark.parametrize("bootstrap", ["kstore_server", pytest.param("kafka_4", marks=SLOW_KAFKA)], indirect=True)
def test_share_group_is_consumed_described_reset_and_deleted(kstore, bootstrap, filled, group) -> None:
    def run(*words):
        result = kstore(*words, "--json", "-b", bootstrap)
        assert result.status == 0, result.err
        return [json.loads(line) for line in result.out.splitlines()]

    first = run("consume", filled, "--share-group", group, "--from-beginning", "-n", 1)
    [row] = [each for each in run("groups", "list") if each["group"] == group]
    assert (row["type"], row["state"], row["lag"]) == ("Share", "Empty", 20 - len(first))
    assert len(first + run("consume", filled, "--share-group", group, "-e")) == 20
    run("groups", "reset-offsets", group, "--all-topics", "--to", 7, "--execute")
    run("groups", "reset-offsets", f"{group}-new", "--share", "--topic", filled, "--to", 7, "--execute")
    for name in (group, f"{group}-new"):
        assert [(each["committed"], each["lag"]) for each in run("groups", "describe", name)[0]["offsets"]] == [
            (7, 3)
        ] * 2
        assert "START OFFSET" in kstore("groups", "describe", name, "-b", bootstrap).out
        assert run("groups", "delete", name) == [{"group": name, "result": "deleted"}]
    assert "leave out --grep" in kstore("consume", filled, "--share-group", group, "--grep", "x").err


def test_member_of_a_share_group_stops_at_a_count_beyond_one_fetch(kstore, broker):
    with closing(Queue(broker.port)) as queue:
        queue.produce(*[1] * 150)
        result = kstore("consume", queue.name, "--share-group", queue.name, "-n", 102, "-b", f"127.0.0.1:{broker.port}")
        assert (result.out.count("job"), queue.offsets()) == (102, {0: (102, 48)})


# --- config ---


def own_keys(kstore: Kstore, bootstrap: str, group: str) -> dict[str, str]:
    rows = kstore("groups", "config", group, "--json", "-b", bootstrap).rows
    return {row["key"]: row["value"] for row in rows if row["source"] == "group"}


def test_config_sets_and_deletes_the_keys_of_a_group(kstore: Kstore, bootstrap: str, group: str) -> None:
    lock = "share.record.lock.duration.ms"
    ran = kstore("groups", "config", group, "--set", f"{lock}=1m", "-b", bootstrap)
    assert (ran.out, f"there is no group {group} yet" in ran.err) == (f"altered {group}\n", True)
    assert own_keys(kstore, bootstrap, group) == {lock: "60000"}
    assert kstore("groups", "config", group, "--delete", lock, "-b", bootstrap).status == 0
    assert own_keys(kstore, bootstrap, group) == {}


@pytest.mark.parametrize(
    ("words", "status", "text"),
    [
        ("--set share.record.lock.duration.ms=2h", 1, "group.share.max.record.lock.duration.ms"),
        ("--set lock=1", 1, "lock"),
        ("--delete share.isolation.levl", 1, "share.isolation.level"),
        ("--set a=1 --delete a", 2, "both --set and --delete"),
        ("--dead-letters failed", 2, "must begin with dlq."),
        ("--dead-letters --set share.isolation.level=none", 1, "share.isolation.level"),
    ],
)
def test_config_refuses_a_slip_and_changes_nothing(
    kstore: Kstore, bootstrap: str, group: str, words: str, status: int, text: str
) -> None:
    ran = kstore("groups", "config", group, *words.split(), "-b", bootstrap)
    assert (ran.status, text in ran.err, own_keys(kstore, bootstrap, group)) == (status, True, {})
    assert group not in kstore("topics", "list", "-b", bootstrap).out


@pytest.mark.parametrize("has_topic", [False, True])
def test_one_step_gives_a_group_dead_letters_with_copies(
    kstore: Kstore, bootstrap: str, group: str, has_topic: bool
) -> None:
    if has_topic:
        kstore("topics", "create", f"dlq.{group}", "-b", bootstrap)
    assert kstore("groups", "config", group, "--dead-letters", "-b", bootstrap).status == 0
    with closing(Queue(int(bootstrap.rpartition(":")[2]), group)) as queue:
        queue.produce(1)
        member = queue.member()
        assert (member.take(), member.acknowledge((0, 0, REJECT))) == ([(0, 0, 1)], "NONE")
        assert kstore("consume", f"dlq.{group}", "--from", "beginning", "-n", 1, "-b", bootstrap).out == "job\n"
