"""The command lines whose exit statuses and JSON output are recorded, and the form of such a record.

A record is a list of facts. Output may gain fields, so a later release must show all recorded facts, and may add more.

    exit 3                          the exit status
    .brokers[].rack                 this field exists; in the recorded run it was null
    .brokers[].broker: number       it has this type
    .partitions[].state = offline   it has this value, for the fields that scripts compare with a word
    batch.base_offset: number       a field of the rows whose `type` is `batch`
"""

import json
from collections.abc import Callable, Iterator, Sequence
from pathlib import Path
from typing import NamedTuple
from unittest.mock import patch

import pytest
from confluent_kafka import Consumer

from kstore import Log
from kstore.cli.main import build_parser
from kstore.server.backends.zookeeper.cluster_member import ClusterMember
from tests.chaos.cluster import eventually
from tests.cli.statuses.scene import LINES, Scene
from tests.cli.statuses.table import ACL, TABLE, WITH_ZOOKEEPER, after, with_plan
from tests.cli.test_main import parsers
from tests.cli.troubles import TROUBLES, hang_disk, hang_transaction, lose_records, stop_broker, troubled_cluster

WORDS = {"type", "kind", "state", "result", "code", "severity", "source", "resource", "pattern", "permission"}
TYPES = {bool: "boolean", int: "number", float: "number", str: "string", list: "array", dict: "object"}
JSON_COMMANDS = [
    f"kstore {' '.join(words)} "
    for words, parser in parsers(build_parser())
    if "--json" in parser._option_string_actions
]


class Case(NamedTuple):
    line: str
    prepare: Callable[[Scene], object] | None = None
    needs_java: bool = False

    @property
    def words(self) -> str:
        """The line, with `--json` if the command has that option. For `produce` it would also choose the input."""
        has_json = self.line.startswith(tuple(JSON_COMMANDS)) and "-i lines" not in self.line
        return f"{self.line.replace(' --json', '')} --json" if has_json else self.line

    @property
    def prints_json(self) -> bool:
        return self.words.endswith("--json") or "jsonl" in self.line


def facts_of(status: int, json_lines: str) -> set[str]:
    facts = {f"exit {status}"}
    for row in map(json.loads, json_lines.splitlines()):
        facts.update(_facts_of_value(str(row.get("type", "")), row))
    return facts


def _facts_of_value(path: str, value: object) -> Iterator[str]:
    if isinstance(value, dict):
        for key, inner in value.items():
            yield f"{path}.{key}"
            if inner is not None:
                yield f"{path}.{key}: {TYPES[type(inner)]}"
            if key in WORDS and isinstance(inner, str):
                yield f"{path}.{key} = {inner}"
            yield from _facts_of_value(f"{path}.{key}", inner)
    elif isinstance(value, list):
        for inner in value:
            yield f"{path}[]: {TYPES.get(type(inner), 'null')}"
            yield from _facts_of_value(f"{path}[]", inner)


def without_implied(facts: set[str]) -> list[str]:
    """A value implies the type of its field, and a type implies that the field exists."""
    implied = {fact.partition(": ")[0] for fact in facts if ": " in fact}
    implied |= {f"{fact.partition(' = ')[0]}: string" for fact in facts if " = " in fact}
    return sorted(facts - implied)


# --- the cases ---


def asking(line: str, prepare: Callable[[Scene], object] | None = None) -> Case:
    return Case(f"kstore {line} -b {{broker}}", prepare)


def wait_for_status(scene: Scene, status: int, words: Sequence[str]) -> None:
    """Brokers notice a problem only after a while."""
    eventually(
        lambda: scene.kstore("cluster", "status", "-b", scene.broker),
        wanted=lambda ran: ran.status == status and all(each in " ".join(ran.out.split()) for each in words),
    )


def in_trouble(trouble: Callable[..., object]) -> Callable[[Scene], None]:
    def prepare(scene: Scene) -> None:
        cluster = scene.enter_context(troubled_cluster(Path.cwd()))
        scene.brokers = cluster.brokers
        trouble(cluster, scene.enter_context(pytest.MonkeyPatch.context()))
        status, _, words = TROUBLES[trouble]
        wait_for_status(scene, status, words)

    return prepare


def with_offline_partitions(scene: Scene) -> None:
    scene.with_cluster()
    scene.brokers.faults.stop_broker(1)
    wait_for_status(scene, 4, ["2 offline"])


def with_stalled_move(scene: Scene) -> None:
    scene.with_cluster()
    scene.brokers.fill("orders", LINES)
    scene.enter_context(patch.object(ClusterMember, "start_fetching"))
    scene.shows("topics reassign orders --replicas 2 --execute")


def with_member(scene: Scene) -> None:
    consumer = Consumer({"bootstrap.servers": scene.broker, "group.id": "billing"})
    scene.callback(consumer.close)
    consumer.subscribe(["orders"])
    eventually(lambda: consumer.poll(0.1) or consumer.assignment(), wanted=bool)


def with_headers(_scene: Scene) -> None:
    with Log.open("data") as log:
        log.append("text", key="key", headers=[("name", b"text")])
        log.append(b"\xff", key=b"\xff", headers=[("name", b"\xff")])


def with_stopped_broker(scene: Scene) -> None:
    scene.brokers.faults.stop_broker()


STATUS = "cluster status"
OTHER_FORMS = {
    "the plan of topics reassign": asking("topics reassign --file input", with_plan),
    "topics reassign --list": asking("topics reassign --list", with_stalled_move),
    "topics reassign --cancel": asking("topics reassign --cancel", with_stalled_move),
    "the plan of cluster rebalance": asking("cluster rebalance", Scene.with_cluster),
    "the plan of cluster drain": asking("cluster drain 1", Scene.with_cluster),
    "the plan of reset-offsets": asking("groups reset-offsets billing --topic orders --to 7", Scene.with_group),
    "the plan of acls delete": asking(f"acls delete {ACL}", after(f"acls add {ACL}")),
    "topics create of a topic that may exist": asking("topics create orders --if-not-exists"),
    "topics delete of a topic that may be missing": asking("topics delete missing --if-exists"),
    "groups describe with a member": asking("groups describe billing --members", with_member),
    "transactions hanging with one that hangs": asking("transactions hanging orders", in_trouble(hang_transaction)),
    "remote list of all topics": Case("kstore remote list {store}", Scene.with_archive),
    "log queues --failed": Case("kstore log queues {data} --failed"),
    "log queues --waiting": Case("kstore log queues {data} --waiting"),
    "log dump with keys and headers": Case("kstore log dump data --records", with_headers),
    "log export with keys and headers": Case("kstore log export data --format jsonl", with_headers),
}
FAILURES = {
    "an unknown command": Case("kstore nonsense"),
    "an unknown option": Case("kstore topics list --nonsense"),
    "an unknown option of kstore-server": Case("kstore-server --nonsense"),
    "a missing file of kstore-server": Case("kstore-server missing.properties --check"),
    "a missing topic": asking("topics describe missing"),
    "a topic that exists": asking("topics create orders"),
    "a missing group": asking("groups describe missing"),
    "a missing file": asking("produce orders -f missing"),
    "a missing directory": Case("kstore log verify missing"),
    "log dump with damage": Case("kstore log dump {data}", Scene.damage),
    "a move that does not end in time": asking(
        "topics reassign orders --replicas 2 --execute --wait 1", with_stalled_move
    ),
    f"{STATUS} without a broker": asking(f"{STATUS} --timeout 1", with_stopped_broker),
    f"{STATUS} with offline partitions": asking(STATUS, with_offline_partitions),
    f"{STATUS} --wait with offline partitions": asking(f"{STATUS} --wait 1", with_offline_partitions),
}
TROUBLED = {f"{STATUS} after {each.__name__}": asking(STATUS, in_trouble(each)) for each in TROUBLES}
TROUBLED |= {
    f"{STATUS} --wait after {each.__name__}": asking(f"{STATUS} --wait 1", in_trouble(each))
    for each in (lose_records, hang_disk, stop_broker)
}
ORDINARY = {
    row.line: Case(row.line, row.prepare, needs_java=row in WITH_ZOOKEEPER) for row in TABLE if not row.is_endless
}
CASES = ORDINARY | OTHER_FORMS | FAILURES | TROUBLED
