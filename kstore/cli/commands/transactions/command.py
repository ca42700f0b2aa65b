"""`kstore transactions`: transactional ids of a running cluster, and transactions that block readers."""

import argparse
import sys
from typing import TYPE_CHECKING

from kstore.cli.clients.options import add_connection
from kstore.cli.commands.transactions.requests import ask_coordinator, describe, listed, time_text
from kstore.cli.inspection.completers import add_topic
from kstore.cli.terminal.arguments import Commands, add_command, add_group, add_json
from kstore.cli.terminal.errors import FAILED, CommandError
from kstore.cli.terminal.output import Column, one_line, print_json, print_table
from kstore.model import TRANSACTIONS_TOPIC

if TYPE_CHECKING:
    from kstore.cli.clients.cluster_client import ClusterClient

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

SHOWN_REASONS = 10


def add_commands(commands: Commands) -> None:
    group = add_group(commands, "transactions", "list, describe and abort transactions")
    listing = add_command(
        group,
        "list",
        run_list,
        summary="list the transactional ids and their states",
        examples="kstore transactions list\nkstore transactions list --state Ongoing",
    )
    listing.add_argument(
        "--state", action="append", default=[], metavar="STATE", help="list only transactions in this state; repeatable"
    )
    describe = add_command(
        group,
        "describe",
        run_describe,
        summary="show the producer, start time and partitions of a transaction",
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
        summary="find transactions that are open in a partition, but unknown to their coordinator",
        description=(
            "Finds transactions that are open in a partition but unknown to their coordinator. They never end,"
            " so\nconsumers with read_committed cannot read past them. A transaction counts only if its last record is"
            " older\nthan transaction.max.timeout.ms. --abort writes the missing markers, provided that the search was"
            " complete."
        ),
        examples="kstore transactions hanging\nkstore transactions hanging orders --abort",
    )
    add_topic(hanging, nargs="*")
    hanging.add_argument("--abort", action="store_true", help="abort them; without it they are only shown")
    for parser in group.choices.values():
        add_json(parser)
        add_connection(parser)


def connect(options: argparse.Namespace) -> ClusterClient:
    from kstore.cli.clients.cluster_client import ClusterClient

    return ClusterClient.from_options(options)


# --- list, describe ---


def run_list(options: argparse.Namespace) -> int:
    from kstore.cli.clients.survey import Survey

    with connect(options) as client:
        rows = sorted(listed(client, options.state), key=lambda row: str(row["transactional_id"]))
        has_coordinators = all(each.leader is not None for each in Survey(client).topics.get(TRANSACTIONS_TOPIC, ()))
    print_table(LIST_COLUMNS, rows, as_json=options.json)
    if not has_coordinators:
        raise CommandError(
            f"transactions may be missing, because a partition of {TRANSACTIONS_TOPIC} has no leader; see `kstore"
            " cluster status`"
        )
    return 0


def run_describe(options: argparse.Namespace) -> int:
    with connect(options) as client:
        rows = [describe(client, transactional_id) for transactional_id in options.ids]
    print_table(DESCRIBE_COLUMNS, rows, as_json=options.json)
    return 0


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
                print(f"aborted the transaction of {one_line(transactional_id)}")
            else:
                print(f"{one_line(transactional_id)} had no open transaction; its producer is fenced")
    return 0


# --- hanging transactions ---


def run_hanging(options: argparse.Namespace) -> int:
    from kstore.cli.commands.transactions.hanging import Search, write_abort_marker

    with connect(options) as client:
        search = Search(client, options.topics or None)
        missing = one_line("; ".join(search.missing[:SHOWN_REASONS]))
        if options.abort and missing:
            raise CommandError(f"nothing was aborted, because the search is incomplete. Missing: {missing}")
        if options.abort:
            for transaction in search.hanging:
                write_abort_marker(client, transaction)
    if missing:
        print(f"kstore: the list may be wrong, because the search is incomplete. Missing: {missing}", file=sys.stderr)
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
        for each in search.hanging
    ]
    print_table(HANGING_COLUMNS, rows, as_json=options.json)
    return FAILED if missing else 0
