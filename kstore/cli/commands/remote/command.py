"""The subcommands of `kstore remote`."""

import argparse
from collections.abc import Iterator
from contextlib import contextmanager
from typing import TYPE_CHECKING

from kstore.cli.clients.options import add_connection
from kstore.cli.logs.command import reporting
from kstore.cli.terminal.arguments import Commands, add_command, add_group
from kstore.cli.terminal.store_options import add_store_options

if TYPE_CHECKING:
    from kstore.client.stores.store import Store

INIT_EXAMPLES = """
kstore remote init s3://bucket/kstore -b broker:9092
kstore remote init s3://bucket/kstore --endpoint https://minio:9000 --region us-east-1
kstore remote init file:///mnt/archive
"""


def add_commands(commands: Commands) -> None:
    group = add_group(commands, "remote", "set up the store of tiered storage; list, restore and repair its archives")
    add_init(group)


def add_store(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("url", metavar="URL", help="the brokers' rsm.config.url: s3://bucket/prefix or file:///path")
    add_store_options(parser)


def add_init(group: Commands) -> None:
    parser = add_command(
        group,
        "init",
        run_init,
        summary="test a store, and let a cluster use it",
        description="Tests that the store can read, write, list and delete, and that it refuses outdated writes. Then"
        " it marks the\nstore as that of the running cluster. Run it once, before you create the first tiered topic.",
        examples=INIT_EXAMPLES,
    )
    add_store(parser)
    parser.add_argument("--force", action="store_true", help="use a new store even if the cluster has tiered topics")
    add_connection(parser, client_options=False)


@contextmanager
def store_of(options: argparse.Namespace) -> "Iterator[Store]":
    from kstore.client.stores.opening import open_store, without_secrets

    with reporting(without_secrets(options.url)):
        yield open_store(options.url, endpoint=options.endpoint, region=options.region)


def run_init(options: argparse.Namespace) -> int:
    from kstore.cli.clients.pool import Pool
    from kstore.cli.clients.survey import Survey
    from kstore.cli.commands.remote.init import init

    with store_of(options) as store, Pool.from_options(options) as pool:
        init(store, Survey(pool), is_forced=options.force)
    return 0
