"""`kstore cluster disks`: the disk space that brokers and topics use."""

import argparse
from collections import Counter
from collections.abc import Mapping
from typing import TYPE_CHECKING

from kstore.cli.clients.options import add_connection
from kstore.cli.terminal.arguments import Commands, add_command, add_json
from kstore.cli.terminal.errors import FAILED
from kstore.cli.terminal.output import Column, brokers_text, print_table, warn
from kstore.common.units import size_text
from kstore.model import JsonObject

if TYPE_CHECKING:
    from kstore.cli.inspection.disks import Disks

DIRECTORY_COLUMNS = (
    Column("BROKER", "broker", right=True),
    Column("LOG DIR", "log_dir"),
    Column("REPLICAS", "replicas", right=True),
    Column("SIZE", "size", right=True, text=size_text),
    Column("DISK FREE", "free", right=True, text=size_text),
    Column("DISK SIZE", "disk", right=True, text=size_text),
)
EXAMPLES = """
kstore cluster disks
kstore cluster disks --json | jq 'select(.type == "topic")'
"""


def add_disks(group: Commands) -> None:
    disks = add_command(
        group,
        "disks",
        run_disks,
        summary="show the disk use of each broker and of each topic",
        description="Shows the disk use of each broker and each topic, with the largest topic first. Sizes include"
        " all replicas.\nThe exit status is 1 if a broker is missing.",
        examples=EXAMPLES,
    )
    add_json(disks)
    add_connection(disks)


def run_disks(options: argparse.Namespace) -> int:
    from kstore.cli.clients.pool import Pool
    from kstore.cli.clients.survey import Survey
    from kstore.cli.inspection.disks import read_disks

    with Pool.from_options(options) as pool:
        disks = read_disks(survey := Survey(pool))
    if absent := {each for partition in survey.partitions.values() for each in partition.replicas} - {*survey.brokers}:
        survey.notices.add(f"the sizes do not include the replicas that are down, on {brokers_text(sorted(absent))}")
    directories = [row for broker, own in sorted(disks.items()) for row in _directory_rows(broker, own)]
    print_table(DIRECTORY_COLUMNS, directories, as_json=options.json)
    topics = _topic_rows(disks)
    if options.json:
        print_table((), topics, as_json=True)
    else:
        print()
        sizes = [Column(f"BROKER {each}", str(each), right=True, text=size_text) for each in sorted(disks)]
        columns = (Column("TOPIC", "topic"), Column("SIZE", "size", right=True, text=size_text), *sizes)
        print_table(columns, [row | row["brokers"] for row in topics])
    for notice in sorted(survey.notices):
        warn(notice)
    return FAILED if survey.notices else 0


def _directory_rows(broker: int, disks: Disks) -> list[JsonObject]:
    counts, sizes = Counter(disks.current_paths.values()), Counter[str]()
    for key, path in disks.current_paths.items():
        sizes[path] += disks.replicas[key]
    return [
        {"type": "log_dir", "broker": broker, "log_dir": path, "replicas": counts[path], "size": sizes[path]}
        | dict(zip(("disk", "free"), disks.spaces.get(path, (None, None)), strict=True))
        for path in disks.paths
    ]


def _topic_rows(disks: Mapping[int, Disks]) -> list[JsonObject]:
    sizes: dict[str, Counter[str]] = {}
    for broker, own in sorted(disks.items()):
        for (topic, _), size in own.replicas.items():
            sizes.setdefault(topic, Counter())[str(broker)] += size
    largest_first = sorted(sizes, key=lambda topic: (-sizes[topic].total(), topic))
    return [
        {"type": "topic", "topic": topic, "size": sizes[topic].total(), "brokers": dict(sizes[topic])}
        for topic in largest_first
    ]
