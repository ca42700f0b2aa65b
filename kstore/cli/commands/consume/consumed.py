"""A message of librdkafka as a record of kstore, which decoders and filters take."""

import operator
from typing import TYPE_CHECKING

from kstore._native.batches.record import Record
from kstore.cli.terminal.output import warn

if TYPE_CHECKING:
    from confluent_kafka import Message


def record_of(message: Message) -> Record:
    return Record(message.offset(), message.timestamp()[1], message.key(), message.value(), headers_of(message))


def headers_of(message: Message) -> list[tuple[str, bytes | None]]:
    """The headers of a record. None of them if a name is not UTF-8, because confluent-kafka cannot return them then."""
    try:
        # confluent-kafka returns a list although it has raised the error. A direct call stops checking for that once
        # Python has optimized it, and the error then appears somewhere else.
        return list(operator.call(message.headers) or ())
    except SystemError, UnicodeDecodeError:
        message.set_headers([])  # The failed call has left an incomplete list.
        place = f"{message.topic()}-{message.partition()}, offset {message.offset()}"
        warn(f"{place}: the headers are left out, because a name is not UTF-8")
        return []
