"""`kstore topics elect`: preferred and unclean leader elections (KIP-183, KIP-460)."""

import argparse
import sys

from kstore.cli.admin.elections import KINDS, elect_leaders
from kstore.cli.clients.cluster_client import ClusterClient
from kstore.cli.clients.options import add_connection
from kstore.cli.clients.partition import Partition
from kstore.cli.clients.refusals import reason
from kstore.cli.terminal.arguments import Commands, add_command, add_json
from kstore.cli.terminal.errors import FAILED, UsageError
from kstore.cli.terminal.output import print_json
from kstore.cli.terminal.places import Key, parse_topic
from kstore.errors import ElectionNotNeededError
from kstore.protocol.messages.elect_leaders import ElectLeadersResponse

NOT_NEEDED = ElectionNotNeededError.code

EXAMPLES = """
kstore topics elect preferred                    wherever the preferred replica is not the leader
kstore topics elect preferred orders events:0,3
kstore topics elect unclean orders:4             an out-of-sync replica, if no other is live: RECORDS ARE LOST
"""


def add_elect(group: Commands) -> None:
    elect = add_command(
        group,
        "elect",
        run_elect,
        summary="elect preferred leaders, or any live replica",
        description=(
            "preferred: the first replica of a partition becomes the leader, if it is live and in sync.\nunclean: if a"
            " partition has no leader, a live replica becomes the leader even if it is not in sync.\nRecords that"
            " exist only on the other replicas are lost."
        ),
        examples=EXAMPLES,
    )
    elect.add_argument("kind", choices=tuple(KINDS))
    elect.add_argument(
        "topics",
        nargs="*",
        metavar="TOPIC[:PARTITIONS]",
        help="the topics or partitions; a preferred election defaults to all",
    )
    add_json(elect)
    add_connection(elect)


def named_partitions(client: ClusterClient, words: list[str]) -> dict[Key, Partition]:
    """The partitions in `TOPIC` or `TOPIC:0,3` arguments. Raises CommandError."""
    from kstore.cli.clients.survey import Survey

    named = list(map(parse_topic, words))
    survey = Survey(client, sorted({topic for topic, _ in named}))
    return {key: survey.partitions[key] for key in sorted(key for each in named for key in survey.chosen(*each))}


def run_elect(options: argparse.Namespace) -> int:
    if options.kind == "unclean" and not options.topics:
        raise UsageError("an unclean election loses records: name the partitions")
    with ClusterClient.from_options(options) as client:
        answer = elect_leaders(
            client, options.kind, named_partitions(client, options.topics) if options.topics else None
        )
    return print_results(answer, as_json=options.json)


def print_results(answer: ElectLeadersResponse, *, as_json: bool) -> int:
    status = 0
    results = sorted(
        (topic.topic, each.partition_id, each.error_code, each.error_message)
        for topic in answer.replica_election_results
        for each in topic.partition_result
    )
    for topic, partition, code, message in results:
        if code not in (0, NOT_NEEDED):
            status = FAILED
            print(f"kstore: {topic}-{partition}: {reason(code, message)}", file=sys.stderr)
            continue
        result = "not needed" if code else "elected"
        if as_json:
            print_json({"topic": topic, "partition": partition, "result": result})
        else:
            print(f"{result} {topic}-{partition}")
    if not results and not as_json:
        print("nothing to do: every partition is led by its preferred replica")
    return status
