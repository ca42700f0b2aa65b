"""Prints the problems of the brokers, each with its next step."""

import sys
import textwrap
from itertools import groupby
from typing import TYPE_CHECKING

from kstore.cli.terminal.output import brokers_text, heading, one_line
from kstore.common.times import timestamp_text
from kstore.model import JsonObject

if TYPE_CHECKING:
    from kstore.cli.inspection.problems import Problems

WIDTH = 100


def print_problems(problems: Problems, most: int | None) -> None:
    for advice, rows in groupby(problems.rows[:most], key=lambda row: row["advice"]):
        for row in rows:
            print(f"{heading(row['title'], sys.stdout)}: {one_line(_describe(row))}")
        print(
            textwrap.fill(
                one_line(advice),
                WIDTH,
                initial_indent="  ",
                subsequent_indent="  ",
                break_long_words=False,
                break_on_hyphens=False,
            )
        )
    if most is not None and len(problems.rows) > most:
        print(f"and {len(problems.rows) - most} more problems")
    for reason in dict.fromkeys(problems.unknown.values()):
        brokers = brokers_text(sorted(each for each, own in problems.unknown.items() if own == reason))
        print(f"damage and disks are unknown for {brokers}: {one_line(reason)}")
    if not problems.rows and not problems.unknown:
        print("no damage, full or hung disk, late deletion or hanging transaction is known")


def _describe(row: JsonObject) -> str:
    parts = [
        " on ".join(filter(None, (row["place"], brokers_text(row["brokers"])))),
        row["since"] is not None and f"since {timestamp_text(row['since'] // 1000 * 1000)}",
        row["unreadable"] and "cannot be read",
        row["detail"],
        row["left_out"] and f"and {row['left_out']} more",
    ]
    return "; ".join(str(part) for part in parts if part)
