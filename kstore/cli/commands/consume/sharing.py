"""`kstore consume --share-group`: prints records as a member of a share group, and accepts them afterwards.

All acquired records are printed, also beyond -n. Returning them would count as a failed delivery, which delays
them, and brings them closer to a delivery limit.
"""

import argparse
from collections.abc import Callable
from contextlib import ExitStack
from typing import TYPE_CHECKING

from kstore.cli.admin.alter_configs import alter_groups
from kstore.cli.clients.cluster_client import ClusterClient
from kstore.cli.clients.group_protocols import require_share_groups
from kstore.cli.clients.librdkafka import Connection
from kstore.cli.clients.refusals import DENIALS
from kstore.cli.clients.survey import Survey
from kstore.cli.inspection.groups import SHARE, read_group
from kstore.cli.inspection.offsets import read_bounds
from kstore.cli.terminal.errors import FAILED, CommandError, UsageError
from kstore.cli.terminal.output import warn
from kstore.cli.terminal.pipes import Output
from kstore.model import LONG_MAX

if TYPE_CHECKING:
    from confluent_kafka import Message, ShareConsumer

POLL_S = 0.5
# A slow reader of the output must take so many before their locks end.
RECORDS_AT_ONCE = 100
# The group decides on these. A filter would finish records that it does not print.
REFUSED = {"start": "--from"} | {
    name: f"--{name}" for name in ("group", "partition", "until", "uncommitted", "grep", "key", "field")
}


def consume_shared(options: argparse.Namespace, print_record: Callable[[Message], None]) -> int:
    if given := [flag for name, flag in REFUSED.items() if getattr(options, name) not in (None, False, [])]:
        raise UsageError(f"--share-group takes the records that the group hands out: leave out {' and '.join(given)}")
    if options.exit_at_end:
        ClusterClient.from_options(options).close()  # so that it refuses a key before any record is accepted
    connection, group, left = Connection(options), options.share_group, options.count or LONG_MAX
    probe = connection.producer({})  # A share consumer cannot ask for metadata.
    for topic in options.topics:
        connection.metadata(probe, topic)
    require_share_groups(options, group)
    if options.from_beginning:
        with ClusterClient.from_options(options) as client:
            alter_groups(client, {group: {"share.auto.offset.reset": "earliest"}})
    config = {
        "group.id": group,
        "share.acknowledgement.mode": "explicit",
        "max.poll.records": records_at_once(options.count),
    }
    with connection.errors(group), ExitStack() as at_exit:
        consumer = connection.share_consumer(config)
        at_exit.callback(connection.run_at_most, connection.timeout, consumer.close)
        consumer.subscribe(options.topics)
        status, output = 0, Output()
        while left > 0:
            try:
                count = print_next(connection, consumer, print_record, output)
            except BrokenPipeError:
                warn(
                    "the pipe is closed, and the records that were read from it may be accepted. Use -n instead of head"
                )
                raise
            left -= count
            if not commit_acknowledgements(connection, consumer):
                status = FAILED
            if connection.is_refused:
                connection.wait_for_broker(probe)
            elif not count and options.exit_at_end and is_finished(options):
                break
    return status


def records_at_once(count: int | None) -> int:
    """A divisor of -n, because a consumer cannot change the size of its fetches."""
    return max(each for each in range(1, RECORDS_AT_ONCE + 1) if not (count or 0) % each)


def print_next(
    connection: Connection, consumer: ShareConsumer, print_record: Callable[[Message], None], output: Output
) -> int:
    messages = list(consumer.poll(POLL_S))
    output.notice_reader()
    for message in messages:
        if message.error() is not None:
            raise CommandError(f"{message.topic()}-{message.partition()}: {connection.explain(message.error())}")
        print_record(message)
    output.deliver()
    for message in messages:
        consumer.acknowledge(message)
    return len(messages)


def commit_acknowledgements(connection: Connection, consumer: ShareConsumer) -> bool:
    """False if printed records were not accepted. Raises CommandError if later ones would be refused too."""
    errors = {place: error for place, error in consumer.commit_sync(connection.timeout).items() if error is not None}
    for place, error in errors.items():
        text = f"{place.topic}-{place.partition}: records may be delivered again: {connection.explain(error.args[0])}"
        if error.args[0].code() in DENIALS:
            raise CommandError(text)
        warn(text)
    return not errors


def is_finished(options: argparse.Namespace) -> bool:
    """True if the group has no unfinished record in the topics."""
    with ClusterClient.from_options(options) as client:
        group = read_group(survey := Survey(client, options.topics), options.share_group)
        rows = group.partition_rows(read_bounds(survey, group.partitions)) if group.type == SHARE else []
    has_all = {row["topic"] for row in rows} == set(options.topics)
    return has_all and all(row["lag"] == 0 and row["committed"] is not None for row in rows)
