"""`kstore consume --share-group`: prints records as a member of a share group, and accepts them afterwards.

All acquired records are printed, also beyond -n. Returning them would count as a failed delivery, which delays
them, and brings them closer to a delivery limit.
"""

import argparse
from collections.abc import Callable
from contextlib import ExitStack
from functools import partial
from typing import TYPE_CHECKING

from kstore.cli.admin.alter_configs import alter_groups
from kstore.cli.clients.cluster_client import ClusterClient
from kstore.cli.clients.group_protocols import require_share_groups
from kstore.cli.clients.librdkafka import Connection
from kstore.cli.clients.refusals import DENIALS
from kstore.cli.clients.survey import Survey
from kstore.cli.commands.consume.hidden import describe_hidden
from kstore.cli.inspection.groups import SHARE, read_group
from kstore.cli.inspection.offsets import offsets_at, read_bounds
from kstore.cli.terminal.errors import FAILED, CommandError, UsageError
from kstore.cli.terminal.output import warn
from kstore.cli.terminal.pipes import Output
from kstore.cli.terminal.transaction_wait import TransactionWait
from kstore.model import LATEST_TIMESTAMP, LONG_MAX, READ_COMMITTED

if TYPE_CHECKING:
    from confluent_kafka import Message, ShareConsumer

POLL_S = 0.5
# A slow reader of the output must take so many before their locks end.
RECORDS_AT_ONCE = 100
# A file takes them at once, but needs a sync each time.
RECORDS_PER_SYNC = 500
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
    output, end = Output(), GroupEnd(options) if options.exit_at_end else None
    config = {
        "group.id": group,
        "share.acknowledgement.mode": "explicit",
        "max.poll.records": records_at_once(options.count, RECORDS_PER_SYNC if output.is_file else RECORDS_AT_ONCE),
    }
    with connection.errors(group), ExitStack() as at_exit:
        consumer = connection.share_consumer(config)
        at_exit.callback(connection.run_at_most, connection.timeout, consumer.close)
        consumer.subscribe(options.topics)
        status = 0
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
            elif not count and end is not None and end.is_reached():
                break
    return status


def records_at_once(count: int | None, most: int) -> int:
    """A divisor of -n, because a consumer cannot change the size of its fetches."""
    return max(each for each in range(1, most + 1) if not (count or 0) % each)


def print_next(
    connection: Connection, consumer: ShareConsumer, print_record: Callable[[Message], None], output: Output
) -> int:
    messages = list(consumer.poll(POLL_S))
    output.notice_reader()
    for message in messages:
        if message.error() is not None:
            raise CommandError(f"{message.topic()}-{message.partition()}: {connection.explain(message.error())}")
        print_record(message)
    if messages:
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


class GroupEnd:
    """Tells when the group has finished the records that the topics had at the start. Raises CommandError."""

    def __init__(self, options: argparse.Namespace) -> None:
        self._options = options
        self._wait = TransactionWait(partial(describe_hidden, options))
        with ClusterClient.from_options(options) as client:
            survey = Survey(client, options.topics)
            self._ends = offsets_at(survey, survey.partitions, LATEST_TIMESTAMP)

    def is_reached(self) -> bool:
        """Call it when no record has arrived. It fails if an open transaction outlasts its timeout."""
        with ClusterClient.from_options(self._options) as client:
            group = read_group(survey := Survey(client, self._options.topics), self._options.share_group)
            bounds = read_bounds(survey, survey.partitions)
            self._ends = {key: each.end_offset for key, each in bounds.items()} | self._ends
            starts = (group.committed or {}) if group.type == SHARE else {}
            left = [
                key
                for key in survey.partitions
                if key not in starts or (group.lag_of(key, bounds) != 0 and starts[key] < self._ends.get(key, LONG_MAX))
            ]
            stable = offsets_at(survey, self._ends.keys() & left, LATEST_TIMESTAMP, READ_COMMITTED)
        self._wait.check({key: hidden for key, offset in stable.items() if (hidden := range(offset, self._ends[key]))})
        return not left
