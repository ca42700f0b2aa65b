"""Asks whether a cluster has share groups or the consumer protocol. Without them librdkafka would wait in silence."""

import argparse
from collections.abc import Callable

from kstore.cli.clients.broker_connection import UnsupportedRequestError
from kstore.cli.clients.pool import Pool
from kstore.cli.terminal.errors import CommandError
from kstore.errors import UnsupportedVersionError
from kstore.protocol.messages.consumer_group_describe import ConsumerGroupDescribeRequest
from kstore.protocol.messages.share_group_describe import ShareGroupDescribeRequest

SWITCH = "set group.coordinator.rebalance.protocols=classic,consumer,share on all brokers"
FINAL = (UnsupportedRequestError,)


def require_share_groups(options: argparse.Namespace, group: str) -> None:
    """Raises CommandError."""
    request = ShareGroupDescribeRequest(group_ids=[group])
    if _is_off(options, lambda pool: pool.ask_any(request, range(1, 2), FINAL).groups[0].error_code):
        raise CommandError(
            f"share groups are off in this cluster. With ZooKeeper, {SWITCH}, which must all be kstore brokers."
            " Under KRaft controllers, the cluster needs the feature share.version=1"
        )


def require_consumer_protocol(options: argparse.Namespace, group: str) -> None:
    """Raises CommandError."""
    request = ConsumerGroupDescribeRequest(group_ids=[group])
    if _is_off(options, lambda pool: pool.ask_any(request, range(2), FINAL).groups[0].error_code):
        raise CommandError(
            f"the consumer protocol is off in this cluster. Leave out group.protocol=consumer, or {SWITCH}."
            " Under KRaft controllers, the cluster also needs the feature group.version=1"
        )


def _is_off(options: argparse.Namespace, error_code_of: Callable[[Pool], int]) -> bool:
    """False if the cluster cannot be asked, because -X may have a login that only librdkafka knows."""
    try:
        with Pool.from_options(options) as pool:
            return error_code_of(pool) == UnsupportedVersionError.code
    except CommandError as error:
        return isinstance(error, UnsupportedRequestError)
