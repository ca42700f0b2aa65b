"""The command lines of `kstore cluster rebalance` and `kstore cluster drain`."""

import argparse
import math

from kstore.cli.clients.cluster_client import ClusterClient
from kstore.cli.moves.options import add_execution, check_execution
from kstore.cli.terminal.arguments import Commands, add_command, integer

REBALANCE_EXAMPLES = """
kstore cluster rebalance                          shows the plan
kstore cluster rebalance --execute --wait 3600    after adding a broker
kstore cluster rebalance --copies 3 --execute --wait 3600
kstore cluster rebalance --execute --wait 86400 --throttle 20MB
"""
DRAIN_EXAMPLES = """
kstore cluster drain 2                            shows the plan
kstore cluster drain 2 --execute --wait 3600      before removing broker 2, or after losing it
kstore cluster drain 4 5 --execute --wait 3600    before removing two brokers
"""
CONTINUES = "\nIf you press Ctrl-C, the moves continue. Run the same command again to finish."


def add_moving(group: Commands) -> None:
    rebalance = add_command(
        group,
        "rebalance",
        run_rebalance,
        summary="spread the replicas and leaders of all topics evenly over the brokers",
        description=(
            "Spreads replicas and leaders evenly, within each topic and in total, and across racks. It moves as few"
            f"\nreplicas as it can, and then elects the preferred leaders."
            f"\nWithout --wait, the command exits with 0 as soon as the moves have started.{CONTINUES}"
        ),
        examples=REBALANCE_EXAMPLES,
    )
    rebalance.add_argument(
        "--copies",
        type=integer(1, 2**15 - 1),
        metavar="N",
        help="give each partition at least N replicas; from 3 on, also raise each min.insync.replicas of 1 to 2",
    )
    add_execution(rebalance)
    drain = add_command(
        group,
        "drain",
        run_drain,
        summary="move all replicas off a broker, so that it can be removed",
        description="Moves the replicas of these brokers to the others. This also works if the brokers are"
        f" down.\nWith --execute, the command waits until the brokers are empty; --wait limits that time.{CONTINUES}",
        examples=DRAIN_EXAMPLES,
    )
    drain.set_defaults(copies=None)
    drain.add_argument("brokers", nargs="+", type=integer(0, 2**31 - 1), metavar="BROKER", help="the id of a broker")
    add_execution(drain)


def run_rebalance(options: argparse.Namespace) -> int:
    from kstore.cli.commands.cluster.moving import rebalance

    check_execution(options)
    with ClusterClient.from_options(options) as client:
        return rebalance(client, options)


def run_drain(options: argparse.Namespace) -> int:
    from kstore.cli.commands.cluster.moving import drain

    check_execution(options)
    if options.execute and options.wait is None:
        options.wait = math.inf  # After exit status 0, a script stops the broker.
    with ClusterClient.from_options(options) as client:
        return drain(client, options)
