"""`kstore.forward`: checks its arguments, and runs a forwarder."""

import os
import re
import threading
from collections.abc import Mapping
from typing import Any

from kstore.cluster.topic_names import validate_topic_name
from kstore.common.extras import how_to_install
from kstore.common.late_imports import load
from kstore.common.times import Duration, seconds_of
from kstore.embedded.paths.home import expand_home
from kstore.embedded.readable import ReadableLog
from kstore.embedded.reading.arguments import READER_NAME
from kstore.errors import ConfigError, ForwardError, InvalidTopicError
from kstore.operations.forwarding.origin import Origin
from kstore.operations.forwarding.position import transactional_id_of
from kstore.operations.forwarding.sender import CURSOR_PREFIX

# A name has no dot, so that two forwarders never get the same transactional id.
NAME = r"[A-Za-z0-9_-]{1,100}"


def forward(
    source: str | os.PathLike[str] | ReadableLog,
    topic: str,
    bootstrap_servers: str,
    *,
    name: str | None = None,
    cursor: str | None = None,
    config: Mapping[str, Any] | None = None,
    exit_at_end: bool = False,
    every_s: Duration = 5,
    timeout_s: Duration | None = None,
    stop: threading.Event | None = None,
    reset_to: int | None = None,
) -> int:
    """Sends the records of a log to a topic of any Kafka broker, each one exactly once. It requires confluent-kafka.

    `source` is a log or its directory, or a partition of a store or of a standalone broker. The call follows the log
    until another thread sets `stop`, or with `exit_at_end` until the present records have arrived. It returns the
    number of records that it has sent. It outlasts outages, unless nothing has succeeded for `timeout_s`.
    While it keeps up, a record waits at most `every_s` for others to share its transaction.

    `name` identifies the forwarder at the destination, and is by default an id of the log. `cursor` is the name of
    its cursor in the log, by default `forward-TOPIC`. `config` has options of librdkafka, such as those for TLS and
    the login. With `reset_to`, the call sends nothing, but moves the forwarder to that offset of the log.

    Raises ForwardError if it cannot continue without skipping or repeating records, or if the destination refuses it.
    Raises ConfigError for invalid arguments, and the errors of a read.
    """
    cursor = CURSOR_PREFIX + topic if cursor is None else cursor
    _check_names(topic, name, cursor)
    interval_s = seconds_of("every_s", every_s) or 0
    try:
        load("confluent_kafka", "kstore.operations.forwarding.forwarder")
    except ImportError as error:
        cure = how_to_install("cli", "confluent-kafka")
        raise ForwardError(f"forwarding needs confluent-kafka ({error}): {cure}") from None
    from kstore.operations.forwarding.clients import client_config
    from kstore.operations.forwarding.forwarder import Forwarder, Route

    settings = client_config(bootstrap_servers, config or {})
    with Origin(source.path if isinstance(source, ReadableLog) else expand_home(source), cursor) as origin:
        route = Route(settings, topic, name)
        forwarder = Forwarder(origin, route, stop or threading.Event(), seconds_of("timeout_s", timeout_s))
        if reset_to is None:
            forwarder.run(until=origin.end_offset if exit_at_end else None, every_s=interval_s)
        else:
            forwarder.reset(reset_to)
        return forwarder.sent


def _check_names(topic: str, name: str | None, cursor: str) -> None:
    if name is not None and not re.fullmatch(NAME, name):
        raise ConfigError(f"the name must have 1 to 100 of the characters A-Z a-z 0-9 _ -, not {name!r:.120}")
    try:
        validate_topic_name(topic)
        validate_topic_name(transactional_id_of(name or 16 * "0", topic))
    except InvalidTopicError as error:
        raise ConfigError(str(error)) from None
    if not re.fullmatch(READER_NAME, cursor):
        raise ConfigError(f"the cursor must have 1 to 200 of the characters A-Z a-z 0-9 . _ -, not {cursor!r:.250}")
