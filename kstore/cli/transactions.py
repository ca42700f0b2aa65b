"""`kstore transactions`: transactional ids of a running cluster, and transactions that block readers."""

import argparse
import time
from collections.abc import Iterator
from datetime import UTC, datetime
from typing import TYPE_CHECKING, Any, NamedTuple

from kstore.cli.arguments import Commands, add_command, add_group, add_json, add_topic
from kstore.cli.connection import add_connection
from kstore.cli.errors import CommandError
from kstore.cli.output import Column, print_json, print_table
from kstore.model import JsonObject

if TYPE_CHECKING:
    from kstore.cli.cluster_client import ClusterClient

LIST_COLUMNS = (
    Column("TRANSACTIONAL ID", "transactional_id"),
    Column("STATE", "state"),
    Column("PRODUCER", "producer_id", right=True),
    Column("COORDINATOR", "coordinator", right=True),
)
DESCRIBE_COLUMNS = (
    Column("TRANSACTIONAL ID", "transactional_id"),
    Column("STATE", "state"),
    Column("PRODUCER", "producer_id", right=True),
    Column("EPOCH", "producer_epoch", right=True),
    Column("TIMEOUT MS", "timeout_ms", right=True),
    Column("STARTED", "started"),
    Column("PARTITIONS", "partitions"),
)
HANGING_COLUMNS = (
    Column("TOPIC", "topic"),
    Column("PARTITION", "partition", right=True),
    Column("PRODUCER", "producer_id", right=True),
    Column("EPOCH", "producer_epoch", right=True),
    Column("FIRST OFFSET", "first_offset", right=True),
    Column("LAST RECORD", "last_record"),
    Column("ABORTED", "aborted"),
)

TRANSACTION = 1
CONCURRENT_TRANSACTIONS = 51
RETRIED = frozenset({14, 15, 16, CONCURRENT_TRANSACTIONS})  # the coordinator is being loaded, elected or moved
RETRY_S = 0.1
# A transaction that has just begun or ended may be known to only one of the two sides.
SETTLING_MS = 10_000


def add_commands(commands: Commands) -> None:
    group = add_group(commands, "transactions", "list, describe and abort transactions")
    listing = add_command(
        group,
        "list",
        run_list,
        summary="all transactional ids and their states",
        examples="kstore transactions list\nkstore transactions list --state Ongoing",
    )
    listing.add_argument("--state", action="append", default=[], metavar="STATE", help="only this state; repeatable")
    describe = add_command(
        group,
        "describe",
        run_describe,
        summary="producer, start and partitions of a transaction",
        examples="kstore transactions describe billing-1",
    )
    describe.add_argument("ids", metavar="ID", nargs="+")
    abort = add_command(
        group,
        "abort",
        run_abort,
        summary="abort the open transaction of an id, and fence its producer",
        description=(
            "Aborts the open transaction of each id. Its producer is fenced: its next request gets an error, and it has"
            "\nto be started again."
        ),
        examples="kstore transactions abort billing-1",
    )
    abort.add_argument("ids", metavar="ID", nargs="+")
    hanging = add_command(
        group,
        "hanging",
        run_hanging,
        summary="transactions that are open in a partition, but unknown to their coordinator",
        description=(
            "Shows transactions that are open in a partition, but unknown to their coordinator, so that they never end."
            "\nConsumers with read_committed wait there for ever. --abort writes the missing markers."
        ),
        examples="kstore transactions hanging\nkstore transactions hanging orders --abort",
    )
    add_topic(hanging, nargs="*")
    hanging.add_argument("--abort", action="store_true", help="abort them; without it they are only shown")
    for parser in group.choices.values():
        add_json(parser)
        add_connection(parser, client_options=False)


def connect(options: argparse.Namespace) -> "ClusterClient":
    from kstore.cli.cluster_client import ClusterClient

    return ClusterClient.from_options(options)


def check(code: int, what: str) -> None:
    if code:
        from kstore.error_names import error_name

        raise CommandError(f"{what}: {error_name(code)}")


def time_text(timestamp_ms: int) -> str | None:
    if timestamp_ms < 0:
        return None
    return datetime.fromtimestamp(timestamp_ms / 1000, UTC).isoformat(timespec="seconds").replace("+00:00", "Z")


# --- list, describe ---


def run_list(options: argparse.Namespace) -> int:
    with connect(options) as client:
        rows = sorted(listed(client, options.state), key=lambda row: str(row["transactional_id"]))
    print_table(LIST_COLUMNS, rows, as_json=options.json)
    return 0


def listed(client: "ClusterClient", states: list[str]) -> Iterator[JsonObject]:
    from kstore.protocol.messages.list_transactions import ListTransactionsRequest

    for broker in client.metadata([]).brokers:
        answer = client.send_to(broker, ListTransactionsRequest(state_filters=states), 0)
        check(answer.error_code, f"broker {broker.node_id}")
        if answer.unknown_state_filters:
            raise CommandError(f"--state: there is no state {answer.unknown_state_filters[0]!r}")
        for found in answer.transaction_states:
            yield {
                "transactional_id": found.transactional_id,
                "state": found.transaction_state,
                "producer_id": found.producer_id,
                "coordinator": broker.node_id,
            }


def run_describe(options: argparse.Namespace) -> int:
    with connect(options) as client:
        rows = [describe(client, transactional_id) for transactional_id in options.ids]
    print_table(DESCRIBE_COLUMNS, rows, as_json=options.json)
    return 0


def describe(client: "ClusterClient", transactional_id: str) -> JsonObject:
    from kstore.protocol.messages.describe_transactions import DescribeTransactionsRequest

    request = DescribeTransactionsRequest(transactional_ids=[transactional_id])
    answer = ask_coordinator(client, transactional_id, request, 0, lambda found: found.transaction_states[0].error_code)
    (found,) = answer.transaction_states
    return {
        "transactional_id": transactional_id,
        "state": found.transaction_state,
        "producer_id": found.producer_id,
        "producer_epoch": found.producer_epoch,
        "timeout_ms": found.transaction_timeout_ms,
        "started": time_text(found.transaction_start_time_ms),
        "partitions": [f"{topic.topic}-{index}" for topic in found.topics for index in topic.partitions],
    }


def ask_coordinator(client: "ClusterClient", transactional_id: str, request: Any, version: int, code_of: Any) -> Any:
    """The response of the coordinator. Repeats the request while the coordinator is not ready, or the last transaction
    is being ended. Raises CommandError."""
    from kstore.protocol.messages.find_coordinator import FindCoordinatorRequest

    deadline = time.monotonic() + client.timeout_ms / 1000
    while True:
        found = client.send(FindCoordinatorRequest(key=transactional_id, key_type=TRANSACTION), 1)
        code = found.error_code
        if not code:
            answer = client.send_to(found, request, version)
            code = code_of(answer)
            if not code:
                return answer
        if code not in RETRIED or time.monotonic() > deadline:
            check(code, transactional_id)
        time.sleep(RETRY_S)


# --- abort ---


def run_abort(options: argparse.Namespace) -> int:
    from kstore.protocol.messages.init_producer_id import InitProducerIdRequest

    with connect(options) as client:
        for transactional_id in options.ids:
            # Fail for an unknown id first, because InitProducerId would create it.
            known = describe(client, transactional_id)
            request = InitProducerIdRequest(
                transactional_id=transactional_id, transaction_timeout_ms=known["timeout_ms"]
            )
            ask_coordinator(client, transactional_id, request, 1, lambda found: found.error_code)
            was_open = known["state"] == "Ongoing"
            if options.json:
                print_json({"transactional_id": transactional_id, "result": "aborted" if was_open else "fenced"})
            elif was_open:
                print(f"aborted the transaction of {transactional_id}")
            else:
                print(f"{transactional_id} had no open transaction; its producer is fenced")
    return 0


# --- hanging transactions ---


class OpenTransaction(NamedTuple):
    topic: str
    partition: int
    producer_id: int
    producer_epoch: int
    coordinator_epoch: int
    first_offset: int
    last_timestamp_ms: int


def run_hanging(options: argparse.Namespace) -> int:
    with connect(options) as client:
        found = hanging(client, options.topics or None)
        if options.abort:
            for transaction in found:
                write_abort_marker(client, transaction)
    rows = [
        {
            "topic": each.topic,
            "partition": each.partition,
            "producer_id": each.producer_id,
            "producer_epoch": each.producer_epoch,
            "first_offset": each.first_offset,
            "last_record": time_text(each.last_timestamp_ms),
            "aborted": options.abort,
        }
        for each in found
    ]
    print_table(HANGING_COLUMNS, rows, as_json=options.json)
    return 0


def hanging(client: "ClusterClient", topics: list[str] | None) -> list[OpenTransaction]:
    """Finds open transactions that no coordinator will end.

    A transaction may begin or end during the search. So only those count that are still open after the coordinators
    were asked.
    """
    found = [
        each for each in open_in_partitions(client, topics) if time.time() * 1000 - each.last_timestamp_ms > SETTLING_MS
    ]
    if not found:
        return []
    ids = {row["producer_id"]: str(row["transactional_id"]) for row in listed(client, [])}
    unknown = [each for each in found if not is_known(client, ids.get(each.producer_id), each)]
    still_open = {(each.topic, each.partition, each.first_offset) for each in open_in_partitions(client, topics)}
    return [each for each in unknown if (each.topic, each.partition, each.first_offset) in still_open]


def is_known(client: "ClusterClient", transactional_id: str | None, transaction: OpenTransaction) -> bool:
    """True if the coordinator will end the transaction in this partition."""
    if transactional_id is None:
        return False
    partitions: list[str] = describe(client, transactional_id)["partitions"]
    return f"{transaction.topic}-{transaction.partition}" in partitions


def open_in_partitions(client: "ClusterClient", topics: list[str] | None) -> Iterator[OpenTransaction]:
    """Transactions that hold back the last stable offset of a partition."""
    from kstore.protocol.messages.describe_producers import DescribeProducersRequest

    metadata = client.metadata(topics)
    brokers = {broker.node_id: broker for broker in metadata.brokers}
    for topic in metadata.topics:
        for partition in topic.partitions:
            leader = brokers.get(partition.leader_id)
            if leader is None:
                continue
            index = partition.partition_index
            asked = DescribeProducersRequest.TopicRequest(name=topic.name, partition_indexes=[index])
            answer = client.send_to(leader, DescribeProducersRequest(topics=[asked]), 0)
            (found,) = answer.topics[0].partitions
            check(found.error_code, f"{topic.name}-{index}")
            for producer in found.active_producers:
                if producer.current_txn_start_offset >= 0:
                    yield OpenTransaction(
                        topic.name,
                        index,
                        producer.producer_id,
                        producer.producer_epoch,
                        producer.coordinator_epoch,
                        producer.current_txn_start_offset,
                        producer.last_timestamp,
                    )


def write_abort_marker(client: "ClusterClient", transaction: OpenTransaction) -> None:
    from kstore.protocol.messages.write_txn_markers import WriteTxnMarkersRequest

    metadata = client.metadata([transaction.topic])
    leader_id = next(
        each.leader_id for each in metadata.topics[0].partitions if each.partition_index == transaction.partition
    )
    leader = next((broker for broker in metadata.brokers if broker.node_id == leader_id), None)
    name = f"{transaction.topic}-{transaction.partition}"
    if leader is None:
        raise CommandError(f"{name} has no leader")
    topic = WriteTxnMarkersRequest.WritableTxnMarkerTopic(
        name=transaction.topic, partition_indexes=[transaction.partition]
    )
    marker = WriteTxnMarkersRequest.WritableTxnMarker(
        producer_id=transaction.producer_id,
        producer_epoch=transaction.producer_epoch,
        transaction_result=False,
        topics=[topic],
        # The epoch is -1 before the first marker. No coordinator has that epoch, so 0 is sent
        # (TransactionsCommand.java).
        coordinator_epoch=max(0, transaction.coordinator_epoch),
    )
    answer = client.send_to(leader, WriteTxnMarkersRequest(markers=[marker]), 1)
    check(answer.markers[0].topics[0].partitions[0].error_code, name)
