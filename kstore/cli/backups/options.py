"""The options that the commands for backups share."""

import argparse

from kstore.common.units import duration_ms_of

STORES = ("s3://", "file://")
MAX_DURATION_MS = 100 * 365 * 86_400_000


def add_run_options(parser: argparse.ArgumentParser) -> None:
    parser.add_argument(
        "--every",
        type=seconds,
        metavar="TIME",
        help="add a point at this interval, such as 5s, and a last one at the end",
    )
    parser.add_argument(
        "--keep", type=seconds, metavar="TIME", help="how long to keep points (default: as before, at first 1d)"
    )
    parser.add_argument("--quiet", action="store_true", help="do not print the progress or the summary")


def seconds(text: str) -> float:
    if not 0 < (duration_ms := duration_ms_of(text) or 0) <= MAX_DURATION_MS:
        raise argparse.ArgumentTypeError(f"{text!r} is not a duration such as 5s, 10m, 12h or 7d")
    return duration_ms / 1000


def store(text: str) -> str:
    if not text.startswith(STORES):
        raise argparse.ArgumentTypeError(
            "give s3://bucket/prefix, or file:///path for a store on this machine. A backup that was made without such"
            " an address is a log directory, which you restore by copying it"
        )
    return text
