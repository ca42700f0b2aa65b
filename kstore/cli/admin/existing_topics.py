"""`--if-not-exists` accepts a topic only if it has the settings that the command names."""

import time
from collections.abc import Callable, Mapping

from kstore.cli.clients.refusals import NO_SUCH_TOPIC
from kstore.cli.terminal.errors import CommandError
from kstore.errors import TopicAlreadyExistsError
from kstore.log.topic_keys import require_same_settings

RETRY_S = 0.1
REMEDY = "change the topic with `kstore topics alter` or `reassign`, or leave out what does not matter"


def check_existing(
    topic: str, named: Mapping[str, object], read: Callable[[], Mapping[str, object]], timeout_s: float
) -> None:
    """`read` returns the present settings, with `partitions` and `replicas`. Raises CommandError."""
    deadline = time.monotonic() + timeout_s
    while any(value is not None for value in named.values()):
        try:
            require_same_settings(topic, named, read(), REMEDY)
            return
        except TopicAlreadyExistsError as error:
            raise CommandError(str(error)) from None
        except CommandError as error:
            # If another client has just created the topic, not all brokers know it yet.
            if NO_SUCH_TOPIC not in str(error) or time.monotonic() >= deadline:
                raise
        time.sleep(RETRY_S)
