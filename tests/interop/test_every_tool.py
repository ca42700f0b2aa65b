"""Each command-line tool of Kafka 3.9.1 and 4.x with its usual arguments, against Kafka of its version and kstore.

The exit status and the output are the same. Refusals are compared by their exceptions, because each broker has words of
its own. One JVM runs all tools of a version.

Left out are tools that need no broker (`kafka-storage`, `kafka-dump-log`), do not end (`kafka-replica-verification`,
`kafka-run-class JmxTool`) or write transactions, and whole servers (Connect, MirrorMaker).
"""

import json
import re
import time
import uuid
from pathlib import Path
from typing import Any, NamedTuple

import pytest

from tests.judge.home import KAFKA_4
from tests.judge.java import ToolResult
from tests.judge.kafka import KafkaBroker
from tests.judge.kstore import KstoreServer
from tests.judge.tools import KafkaTools, config_command
from tests.marks import slow

pytestmark = pytest.mark.kafka

# By the names that their shell scripts have: the main class in 4.x, and in 3.9.1 where it is another one.
TOOLS = {
    "acls": ("org.apache.kafka.tools.AclCommand", "kafka.admin.AclCommand"),
    "broker-api-versions": (
        "org.apache.kafka.tools.BrokerApiVersionsCommand",
        "kafka.admin.BrokerApiVersionsCommand",
    ),
    "client-metrics": ("org.apache.kafka.tools.ClientMetricsCommand",),
    "cluster": ("org.apache.kafka.tools.ClusterTool",),
    "configs": (config_command(KAFKA_4), config_command("3.9.1")),
    "console-consumer": ("org.apache.kafka.tools.consumer.ConsoleConsumer",),
    "console-producer": ("org.apache.kafka.tools.ConsoleProducer", "kafka.tools.ConsoleProducer"),
    "consumer-groups": ("org.apache.kafka.tools.consumer.group.ConsumerGroupCommand",),
    "consumer-perf-test": ("org.apache.kafka.tools.ConsumerPerformance",),
    "delegation-tokens": ("org.apache.kafka.tools.DelegationTokenCommand",),
    "delete-records": ("org.apache.kafka.tools.DeleteRecordsCommand",),
    "features": ("org.apache.kafka.tools.FeatureCommand",),
    "get-offsets": ("org.apache.kafka.tools.GetOffsetShell",),
    "groups": ("org.apache.kafka.tools.GroupsCommand",),
    "leader-election": ("org.apache.kafka.tools.LeaderElectionCommand",),
    "log-dirs": ("org.apache.kafka.tools.LogDirsCommand",),
    "metadata-quorum": ("org.apache.kafka.tools.MetadataQuorumCommand",),
    "producer-perf-test": ("org.apache.kafka.tools.ProducerPerformance",),
    "reassign-partitions": ("org.apache.kafka.tools.reassign.ReassignPartitionsCommand",),
    "share-groups": ("org.apache.kafka.tools.consumer.group.ShareGroupCommand",),
    "streams-application-reset": ("org.apache.kafka.tools.StreamsResetter",),
    "streams-groups": ("org.apache.kafka.tools.streams.StreamsGroupCommand",),
    "topics": ("org.apache.kafka.tools.TopicCommand",),
    "transactions": ("org.apache.kafka.tools.TransactionsCommand",),
}

# The tools of 4.x that 3.9.1 does not have.
NEW_IN_43 = ("groups", "share-groups", "streams-groups")

TOPIC, GROUP, PLAN, RECORDS, CONFIG = "$TOPIC", "$GROUP", "$PLAN", "$RECORDS", "$CONFIG"

# A tool and its arguments, as in a shell. `<` gives it three records to read. The lines build on each other.
LINES = f"""
topics --create --topic {TOPIC} --partitions 3 --config retention.ms=77777777
topics --create --topic {TOPIC}
topics --create --topic {TOPIC} --if-not-exists
topics --create --topic a/b
topics --create --topic {TOPIC}-copies --replication-factor 3
topics --list --topic {TOPIC}
topics --describe --topic {TOPIC}
topics --describe --topic missing
topics --describe --topic {TOPIC} --under-replicated-partitions
topics --describe --topic {TOPIC} --unavailable-partitions
topics --describe --topic {TOPIC} --under-min-isr-partitions
topics --describe --topic {TOPIC} --at-min-isr-partitions
topics --describe --topic {TOPIC} --topics-with-overrides
topics --alter --topic {TOPIC} --partitions 4
topics --alter --topic {TOPIC} --partitions 2
topics --delete --topic missing
configs --alter --entity-type topics --entity-name {TOPIC} --add-config segment.ms=70000,cleanup.policy=[compact,delete]
configs --describe --entity-type topics --entity-name {TOPIC}
configs --alter --entity-type topics --entity-name {TOPIC} --add-config no.such.key=1
configs --alter --entity-type topics --entity-name {TOPIC} --add-config segment.ms=x
configs --alter --entity-type topics --entity-name {TOPIC} --delete-config segment.ms,cleanup.policy
configs --describe --entity-type topics --entity-name missing
configs --describe --entity-type brokers --entity-name 1
configs --describe --entity-type users
configs --describe --entity-type users --entity-name missing
configs --describe --entity-type clients
configs --describe --entity-type users --entity-type clients
configs --describe --entity-type ips
configs --describe --entity-type client-metrics
configs --describe --entity-type broker-loggers --entity-name 1
console-producer --topic {TOPIC} --property parse.key=true --property key.separator=: <
console-consumer --topic {TOPIC} --group {GROUP} --from-beginning --max-messages 3 --timeout-ms 15000
get-offsets --topic {TOPIC}
get-offsets --topic {TOPIC} --time earliest
get-offsets --topic missing
consumer-groups --describe --group {GROUP}
consumer-groups --describe --group {GROUP} --state
consumer-groups --describe --group {GROUP} --members
consumer-groups --describe --group missing
consumer-groups --reset-offsets --group {GROUP} --topic {TOPIC} --to-earliest --dry-run
consumer-groups --reset-offsets --group {GROUP} --topic {TOPIC} --to-latest --execute
delete-records --offset-json-file {RECORDS}
log-dirs --describe --topic-list {TOPIC}
cluster cluster-id
cluster unregister --id 99
cluster list-endpoints
broker-api-versions
features describe
features upgrade --feature nope=1
leader-election --election-type preferred --topic {TOPIC} --partition 0
leader-election --election-type preferred --topic missing --partition 0
leader-election --election-type unclean --path-to-json-file {PLAN}
metadata-quorum describe --status
metadata-quorum describe --replication
transactions list
transactions describe --transactional-id missing
transactions describe-producers --topic {TOPIC} --partition 0
transactions find-hanging --broker-id 1
transactions abort --topic {TOPIC} --partition 0 --start-offset 0
acls --list
acls --add --allow-principal User:a --operation Read --topic {TOPIC}
acls --remove --force --topic {TOPIC}
delegation-tokens --describe --command-config {CONFIG}
client-metrics --list
client-metrics --describe --name missing
reassign-partitions --execute --reassignment-json-file {PLAN}
reassign-partitions --verify --reassignment-json-file {PLAN}
reassign-partitions --list
reassign-partitions --cancel --reassignment-json-file {PLAN}
groups --list
share-groups --list
streams-groups --list
producer-perf-test --topic {TOPIC} --num-records 100 --record-size 10 --throughput -1 --producer-props $SERVER
consumer-perf-test --topic {TOPIC} --messages 100 --timeout 10000
streams-application-reset --application-id {GROUP} --input-topics {TOPIC} --dry-run
consumer-groups --delete --group {GROUP}
topics --delete --topic {TOPIC}
"""


# No two brokers share these, and each name stands for what was there.
REPLACED = [
    (r"\b[\w-]{22}\b", "ID"),
    (r"\b1[78]\d{11}\b", "TIME"),
    (r"(127\.0\.0\.1|localhost)[: ]\d+", "HOST"),
    (r"\w+://HOST", "LISTENER"),
    (r'"size":[1-9]\d*', '"size":1'),  # the times in a batch take more or fewer bytes
    (r'"directoryId": ("ID"|null), ', ""),  # Kafka's voter has none where controller.quorum.voters names it
    (r"(HighWatermark|LeaderEpoch): +\d+", r"\1: N"),
    (r"(1\s+ID\s+)\d+(.*Leader)", r"\1N\2"),  # the end of the metadata log
    (r"min\.insync\.replicas=1,?", ""),  # a new cluster of 4.3 has it as a configuration of all brokers (KIP-966)
    (r"(?m)^\d+(\s.*TIME\s+None)", r"PRODUCER\1"),
    (r"[ \t]+", " "),
]

# Tools whose output is about the broker itself or its speed: the exit status is compared alone.
STATUS_ONLY = (
    "broker-api-versions",
    "configs --describe --entity-type broker-loggers",
    "consumer-perf-test",
    "features describe",
    "producer-perf-test",
)

# A refusal names its exception; the words beside it are the broker's own.
EXCEPTION = re.compile(r"\w+Exception\b")

# Failures that name no exception. With any other line the tool does not take its arguments, and compares nothing.
FAILS_IN_WORDS = (
    "get-offsets --topic missing",
    "features upgrade --feature nope=1",
    "transactions describe --transactional-id missing",
    f"transactions abort --topic {TOPIC} --partition 0 --start-offset 0",
)

# Lines that only read are tried again, because Kafka's broker learns of changes behind its controller's answers.
READING = re.compile(r"--describe|--list|describe|get-offsets|--verify|--dry-run")


class Place(NamedTuple):
    """A broker, and what the names in the lines stand for."""

    bootstrap: str
    log_directory: Path
    names: dict[str, str]

    def comparable(self, line: str, result: ToolResult) -> tuple[int, str]:
        """The exit status and what is to be the same of the output."""
        printed = result.out + result.err
        if line.startswith(STATUS_ONLY):
            return result.code, "an error" if EXCEPTION.search(printed) else ""
        refusals = set(EXCEPTION.findall(printed)) - {"ExecutionException", "AdminCommandFailedException"}
        if refusals or result.code:
            return result.code, " ".join(sorted(refusals))
        text = result.out.replace(str(self.log_directory), "DIRECTORY")
        if re.match(r"(share-|streams-)?groups --list", line):
            # Other tests have groups of their own.
            text = "".join(each for each in text.splitlines(keepends=True) if self.names[GROUP] in each)
        if line == "transactions list":
            # Only the heading is compared. Other tests leave transactional ids, and no request can delete them.
            text = text.partition("\n")[0]
        for pattern, word in REPLACED:
            text = re.sub(pattern, word, text)
        return 0, "\n".join(sorted(map(in_order, text.strip().splitlines())))


def in_order(value: Any) -> Any:
    """Kafka's lists of partitions have any order."""
    if isinstance(value, str) and value.startswith("{"):
        return json.dumps(in_order(json.loads(value)))
    if isinstance(value, dict):
        return {name: in_order(child) for name, child in sorted(value.items())}
    return sorted(map(in_order, value), key=repr) if isinstance(value, list) else value


@pytest.fixture(params=[slow("3.9.1"), KAFKA_4])
def tools(request: pytest.FixtureRequest) -> KafkaTools:
    found: KafkaTools = request.getfixturevalue({"3.9.1": "tools_39", KAFKA_4: "tools_4"}[request.param])
    return found


@pytest.fixture
def places(
    tools: KafkaTools, request: pytest.FixtureRequest, kstore_server: KstoreServer, tmp_path: Path
) -> tuple[Place, Place]:
    """Kafka of the tools' version and kstore, with topics and groups of the same names."""
    kafka: KafkaBroker = request.getfixturevalue({"3.9.1": "kafka_39", KAFKA_4: "kafka_4"}[tools.version])
    topic = f"tools-{uuid.uuid4().hex[:12]}"
    plan = {"version": 1, "partitions": [{"topic": topic, "partition": 0, "replicas": [1]}]}
    records = {"version": 1, "partitions": [{"topic": topic, "partition": 1, "offset": 0}]}
    for name, content in (("plan", plan), ("records", records)):
        (tmp_path / name).write_text(json.dumps(content))
    (tmp_path / "config").write_text("default.api.timeout.ms=10000\n")
    names = {TOPIC: topic, GROUP: f"group-of-{topic}", PLAN: str(tmp_path / "plan")}
    names |= {RECORDS: str(tmp_path / "records"), CONFIG: str(tmp_path / "config")}
    return (
        Place(kafka.bootstrap, kafka.log_directory, names),
        Place(kstore_server.bootstrap, kstore_server.log_directory, names),
    )


def run(tools: KafkaTools, place: Place, line: str) -> ToolResult:
    for name, word in {**place.names, "$SERVER": f"bootstrap.servers={place.bootstrap}"}.items():
        line = line.replace(name, word)
    tool, *words = line.removesuffix(" <").split()
    mains = TOOLS[tool]
    if tool != "producer-perf-test":
        # Its subcommand comes first.
        at = 1 if tool == "cluster" else 0
        words[at:at] = ["--bootstrap-server", place.bootstrap]
    stdin = "k:a\nk:b\nk:c\n" if line.endswith("<") else ""
    return tools.server.run(mains[0] if tools.version == KAFKA_4 else mains[-1], *words, stdin=stdin, check=False)


def test_tools_print_the_same(tools: KafkaTools, places: tuple[Place, Place]) -> None:
    kafka, kstore = places
    differences = []
    for line in LINES.strip().splitlines():
        if tools.version == "3.9.1" and line.startswith((*NEW_IN_43, "cluster list-endpoints")):
            continue
        deadline = time.monotonic() + 10
        while True:
            expected, given = (place.comparable(line, run(tools, place, line)) for place in (kafka, kstore))
            if expected == given or not READING.search(line) or time.monotonic() > deadline:
                break
        if expected[0] and not expected[1] and line not in FAILS_IN_WORDS:
            differences.append(f"{line}\n  Kafka's tool does not take these arguments")
        if expected != given:
            differences.append(f"{line}\n  Kafka:  {expected}\n  kstore: {given}")
    assert not differences, "\n".join(differences)
