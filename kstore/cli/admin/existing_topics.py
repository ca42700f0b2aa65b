"""`--if-not-exists` accepts a topic only if it has the settings that the command names."""

import time
from collections.abc import Mapping

from kstore.cli.clients.pool import RETRY_S, Pool
from kstore.cli.clients.refusals import NoSuchTopicError
from kstore.cli.inspection.configs import read_topic_entries
from kstore.cli.terminal.errors import CommandError
from kstore.errors import TopicAlreadyExistsError
from kstore.log.topic_keys import require_same_settings

REMEDY = "change the topic with `kstore topics alter` or `reassign`, or leave out what does not matter"


def check_existing(
    pool: Pool, topic: str, partitions: int | None, replicas: int | None, configs: Mapping[str, str]
) -> None:
    """None accepts any number. Raises CommandError."""
    named = {"partitions": partitions, "replicas": replicas, **configs}
    deadline = time.monotonic() + pool.timeout
    while any(value is not None for value in named.values()):
        try:
            require_same_settings(topic, named, _settings(pool, topic, has_configs=bool(configs)), REMEDY)
            return
        except TopicAlreadyExistsError as error:
            raise CommandError(str(error)) from None
        except NoSuchTopicError:
            # If another client has just created the topic, not all brokers know it yet.
            if time.monotonic() >= deadline:
                raise
        time.sleep(RETRY_S)


def _settings(pool: Pool, topic: str, *, has_configs: bool) -> dict[str, object]:
    partitions = pool.metadata([topic]).topics[0].partitions
    replicas = min((len(each.replica_nodes) for each in partitions), default=0)
    entries = read_topic_entries(pool, topic) if has_configs else ()
    return {"partitions": len(partitions), "replicas": replicas, **{each.name: each.value for each in entries}}
