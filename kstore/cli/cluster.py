"""`kstore cluster`: the brokers of a cluster, and partitions without a leader or with missing replicas.

Exit status: 0 all replicas are in sync; 3 some partitions are under-replicated; 4 some partitions refuse producers with
acks=all, or all clients; 1 no broker responds.
"""

import argparse
import sys
import time
from collections.abc import Mapping, Sequence
from typing import TYPE_CHECKING, NamedTuple

from kstore.cli.access.close_zookeeper import add_close_zookeeper
from kstore.cli.after_restore import add_after_restore
from kstore.cli.arguments import Commands, add_command, add_group, add_json
from kstore.cli.broker_epochs import broker_epochs
from kstore.cli.connection import Connection, add_connection
from kstore.cli.output import Column, count_text, heading, print_json, print_table
from kstore.model import JsonObject

if TYPE_CHECKING:
    from confluent_kafka.admin import AdminClient

    from kstore.cli.quorum import Quorum

UNDER_REPLICATED, UNAVAILABLE = 3, 4
POLL_S = 0.2

BROKER_COLUMNS = (
    Column("BROKER", "broker", right=True),
    Column("ADDRESS", "address"),
    Column("RACK", "rack"),
    Column("CONTROLS", "controls"),
    Column("LEADS", "leads", right=True),
    Column("PREFERRED", "preferred", right=True),
    Column("REPLICAS", "replicas", right=True),
    Column("OUT OF SYNC", "out_of_sync", right=True),
)
EPOCH_COLUMN = Column("EPOCH", "epoch", right=True)
PARTITION_COLUMNS = (
    Column("TOPIC", "topic"),
    Column("PARTITION", "partition", right=True),
    Column("STATE", "state"),
    Column("LEADER", "leader", right=True),
    Column("REPLICAS", "replicas"),
    Column("ISR", "isr"),
    Column("MIN ISR", "min_isr", right=True),
)

OFFLINE, UNDER_MIN_ISR, SHORT = "offline", "under min ISR", "under-replicated"

EXAMPLES = """
kstore cluster status
kstore cluster status --wait 120 && echo the next broker may be restarted
kstore cluster status --zookeeper 127.0.0.1:2181/kafka
kstore cluster status --json | jq '.partitions[] | select(.state == "offline")'
"""


def add_commands(commands: Commands) -> None:
    group = add_group(commands, "cluster", "show the state of a cluster; close or restore its ZooKeeper")
    status = add_command(
        group,
        "status",
        run_status,
        summary="brokers, controller, and partitions without a leader or with replicas out of sync",
        description=(
            "Exit status: 0 every partition has a leader and all its replicas are in sync; 3 some are under-replicated;"
            "\n4 some are offline or under min.insync.replicas; 1 no broker responds."
        ),
        examples=EXAMPLES,
    )
    status.add_argument(
        "--wait", type=float, default=0, metavar="S", help="wait up to S seconds until all replicas are in sync"
    )
    status.add_argument(
        "--zookeeper", metavar="HOST:PORT[/PATH]", help="also show broker epochs, which are only in ZooKeeper"
    )
    add_json(status)
    add_connection(status)
    add_close_zookeeper(group)
    add_after_restore(group)


class Partition(NamedTuple):
    """The metadata of a partition. `leader` is None if there is none."""

    topic: str
    number: int
    leader: int | None
    replicas: list[int]
    isr: list[int]

    @property
    def lacks_replicas(self) -> bool:
        return self.leader is None or len(self.isr) < len(self.replicas)

    def state(self, min_isr: int) -> str | None:
        """The problem of the partition, or None. `min_isr` has no effect above the number of replicas."""
        if self.leader is None:
            return OFFLINE
        if len(self.isr) < min(min_isr, len(self.replicas)):
            return UNDER_MIN_ISR
        return SHORT if self.lacks_replicas else None


class Status(NamedTuple):
    cluster_id: str
    controller: int | None
    brokers: list[JsonObject]
    partition_count: int
    # Rows of the partitions with a problem.
    failing: list[JsonObject]
    not_preferred: int
    quorum: "Quorum | None" = None

    def count_failing(self, state: str) -> int:
        return sum(row["state"] == state for row in self.failing)

    @property
    def exit_status(self) -> int:
        if not self.failing:
            return UNDER_REPLICATED if self.quorum is not None and self.quorum.leader is None else 0
        return UNAVAILABLE if any(row["state"] != SHORT for row in self.failing) else UNDER_REPLICATED


def run_status(options: argparse.Namespace) -> int:
    connection = Connection(options)
    admin = connection.admin()
    deadline = time.monotonic() + options.wait
    while True:
        status = with_quorum(read_status(connection, admin), options)
        if status.exit_status == 0 or time.monotonic() >= deadline:
            break
        time.sleep(POLL_S)
    epochs = None if options.zookeeper is None else broker_epochs(options.zookeeper, options.timeout)
    if epochs is not None:
        for row in status.brokers:
            row["epoch"] = epochs.get(row["broker"])
    if options.json:
        print_json(as_json(status))
    else:
        print_status(status, with_epochs=epochs is not None)
    return status.exit_status


def with_quorum(status: Status, options: argparse.Namespace) -> Status:
    """Under KRaft controllers the metadata names any broker as the controller, because all of them forward."""
    from kstore.cli.quorum import read_quorum

    quorum = read_quorum(options)
    if quorum is None or (len(quorum.voters) == 1 and quorum.leader == status.controller):
        return status
    brokers = [row | {"controls": row["broker"] == quorum.leader} for row in status.brokers]
    return status._replace(controller=quorum.leader, brokers=brokers, quorum=quorum)


def read_status(connection: Connection, admin: "AdminClient") -> Status:
    metadata = connection.metadata(admin)
    with connection.errors():
        described = admin.describe_cluster(request_timeout=connection.timeout).result()
    partitions = [
        Partition(name, index, found.leader if found.leader >= 0 else None, list(found.replicas), list(found.isrs))
        for name, topic in sorted(metadata.topics.items())
        for index, found in sorted(topic.partitions.items())
    ]
    # Fetch min.insync.replicas only for topics that lack replicas, because it matters for no others.
    min_isr = min_isr_of(
        connection, admin, sorted({partition.topic for partition in partitions if partition.lacks_replicas})
    )
    nodes = {node.id: (f"{node.host}:{node.port}", node.rack) for node in described.nodes}
    controller = metadata.controller_id if metadata.controller_id in nodes else None
    return Status(
        described.cluster_id,
        controller,
        broker_rows(nodes, controller, partitions),
        len(partitions),
        [row for row in (row_of(partition, min_isr) for partition in partitions) if row["state"] is not None],
        sum(bool(each.replicas) and each.leader not in (None, each.replicas[0]) for each in partitions),
    )


def min_isr_of(connection: Connection, admin: "AdminClient", topics: Sequence[str]) -> dict[str, int]:
    if not topics:
        return {}
    kinds = connection.kafka.admin
    resources = {kinds.ConfigResource(kinds.ConfigResource.Type.TOPIC, topic): topic for topic in topics}
    futures = admin.describe_configs(list(resources), request_timeout=connection.timeout)
    found = {}
    for resource, future in futures.items():
        topic = resources[resource]
        try:
            found[topic] = int(future.result()["min.insync.replicas"].value)
        except connection.kafka.KafkaException as error:
            # Ignore a topic that was deleted in the meantime. The next status does not list it.
            if error.args[0].code() != connection.kafka.KafkaError.UNKNOWN_TOPIC_OR_PART:
                with connection.errors(topic):
                    raise
    return found


def row_of(partition: Partition, min_isr: Mapping[str, int]) -> JsonObject:
    needed = min_isr.get(partition.topic, 1)
    return {
        "topic": partition.topic,
        "partition": partition.number,
        "state": partition.state(needed),
        "leader": partition.leader,
        "replicas": partition.replicas,
        "isr": partition.isr,
        "min_isr": needed,
    }


def broker_rows(
    nodes: Mapping[int, tuple[str, str | None]], controller: int | None, partitions: Sequence[Partition]
) -> list[JsonObject]:
    """One row for each live broker, and for each other broker that has replicas."""
    rows: dict[int, JsonObject] = {
        broker: {
            "broker": broker,
            "address": nodes[broker][0] if broker in nodes else None,
            "rack": nodes[broker][1] if broker in nodes else None,
            "alive": broker in nodes,
            "controls": broker == controller,
            "leads": 0,
            "preferred": 0,
            "replicas": 0,
            "out_of_sync": 0,
        }
        for broker in sorted(nodes.keys() | {replica for each in partitions for replica in each.replicas})
    }
    for partition in partitions:
        for place, replica in enumerate(partition.replicas):
            row = rows[replica]
            row["replicas"] += 1
            row["preferred"] += place == 0
            row["leads"] += replica == partition.leader
            row["out_of_sync"] += replica not in partition.isr
    return list(rows.values())


def summary(status: Status) -> JsonObject:
    return {
        "partition_count": status.partition_count,
        "offline": status.count_failing(OFFLINE),
        "under_min_isr": status.count_failing(UNDER_MIN_ISR),
        "under_replicated": sum(row["leader"] is not None for row in status.failing),
        "not_preferred": status.not_preferred,
    }


def as_json(status: Status) -> JsonObject:
    return {
        "cluster_id": status.cluster_id,
        "controller": status.controller,
        **({} if status.quorum is None else {"quorum": status.quorum.voters}),
        "brokers": status.brokers,
        **summary(status),
        "partitions": status.failing,
    }


def print_status(status: Status, *, with_epochs: bool) -> None:
    node = "broker" if status.quorum is None else "node"
    controller = "no controller" if status.controller is None else f"{node} {status.controller} controls"
    print(f"{heading(f'cluster {status.cluster_id}', sys.stdout)}: {controller}")
    if status.quorum is not None and status.quorum.voters:
        from kstore.cli.quorum import COLUMNS

        print_table(COLUMNS, status.quorum.voters)
    rows = [
        row | {"address": row["address"] or "not there", "controls": "yes" if row["controls"] else None}
        for row in status.brokers
    ]
    print_table((*BROKER_COLUMNS, EPOCH_COLUMN) if with_epochs else BROKER_COLUMNS, rows)
    found = summary(status)
    state = (
        f"{found['offline']} offline, {found['under_min_isr']} under min.insync.replicas,"
        f" {found['under_replicated']} under-replicated, {found['not_preferred']} not led by the preferred replica"
    )
    print(f"{count_text(status.partition_count, 'partition')}: {state}")
    if status.failing:
        print_table(PARTITION_COLUMNS, status.failing)
