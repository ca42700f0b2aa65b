"""The checks of a topic's settings that concern tiered storage (LogConfig.validateTopicLogConfigValues)."""

import asyncio
from collections.abc import Callable, Mapping
from contextlib import suppress

from kstore.cluster.image import TOPIC_RESOURCE, TopicImage
from kstore.cluster.tiered import DELETE_KEY, KEY, check_not_kafkas, check_turning_off, is_true, is_turned_off
from kstore.errors import InvalidConfigError, KafkaError
from kstore.log.topic_keys import TOPIC_KEYS
from kstore.model import INTERNAL_TOPICS, TopicPartition
from kstore.remote.expiry import SAME_AS_TOTAL
from kstore.server.core_context import CoreContext
from kstore.server.metadata.tiered_refusals import obstacle
from kstore.server.remote.closing import is_closed_or_missing, try_to_finish_deletion
from kstore.server.remote.shared import PartitionCalls, Shared

CHECK_TIMEOUT_S = 20


# Returns the new settings of a topic for its old ones. Raises KafkaError.
Change = Callable[[Mapping[str, str]], Mapping[str, str]]


def check_settings(name: str, before: Mapping[str, str], after: Mapping[str, str], context: CoreContext) -> None:
    """Raises InvalidConfigError."""
    check_turning_off(name, before, after)
    if KEY not in before:
        check_not_kafkas(name, after)
    if not is_true(after, KEY):
        return
    own = {key: TOPIC_KEYS[key].parse(text) for key, text in after.items() if key in TOPIC_KEYS}
    values = context.config.default_log_config.with_values(own)
    if found := obstacle(context.config, context.topics.image):
        raise InvalidConfigError(f"{KEY}: 'true' is not possible, because {found}")
    if name in INTERNAL_TOPICS or values.compact:
        raise InvalidConfigError(f"{KEY}: 'true' is not possible for an internal topic or with cleanup.policy=compact")
    if values.remote_log_copy_disable:
        raise InvalidConfigError("remote.log.copy.disable: kstore does not support 'true' for a tiered topic")
    for key, local, total in (
        ("retention.bytes", values.local_retention_bytes, values.retention_bytes),
        ("retention.ms", values.local_retention_ms, values.retention_ms),
    ):
        if total >= 0 and local != SAME_AS_TOTAL and not 0 <= local <= total:
            raise InvalidConfigError(f"local.{key}: {local} would keep more than {key}, which is {total}")


def _ends_turned_off(before: Mapping[str, str], after: Mapping[str, str]) -> bool:
    return is_turned_off(before) and not is_turned_off(after)


class ChangeCheck:
    """A topic stays turned off until its manifests are closed. Otherwise records that it has deleted could return."""

    def __init__(self, shared: Shared) -> None:
        self._shared = shared
        self._obstacles: dict[str, str | None] = {}

    async def prepare(self, changes: Mapping[str, Change]) -> None:
        topics, resources = self._shared.context.topics, [(TOPIC_RESOURCE, name) for name in changes]
        await topics.refresh_configs(resources)
        image = await topics.image_with_configs(resources)
        for name in sorted(changes.keys() & image.topics.keys()):
            with suppress(KafkaError):  # The change is refused for that reason later.
                if _ends_turned_off(image.topic_config(name), after := changes[name](image.topic_config(name))):
                    self._obstacles[name] = await self._find_obstacle(image.topics[name], after)

    def check(self, name: str, before: Mapping[str, str], after: Mapping[str, str]) -> None:
        """Raises InvalidConfigError."""
        check_settings(name, before, after, self._shared.context)
        if _ends_turned_off(before, after) and (found := self._obstacles.get(name, "that has only just begun")):
            raise InvalidConfigError(
                f"{KEY} and {DELETE_KEY} of {name!r} cannot change until its archive is deleted, and {found};"
                " try again, or run `kstore remote close`"
            )

    def _has_stayed_tiered(self, topic: TopicImage, key: TopicPartition) -> bool:
        """True if the only replica still has its note, and so has deleted nothing as an ordinary log."""
        context = self._shared.context
        log, replicas = context.replicas.logs.logs.get(key), topic.partitions[key.partition].replicas
        return tuple(replicas) == (context.node_id,) and log is not None and log.has_unexplained_note

    async def _find_obstacle(self, topic: TopicImage, after: Mapping[str, str]) -> str | None:
        # The next leader of a tiered topic deletes the remaining objects, but that of an ordinary one would not.
        step = is_closed_or_missing if is_true(after, KEY) else try_to_finish_deletion
        keys = [TopicPartition(topic.name, index) for index in topic.partitions]
        if is_true(after, KEY):
            keys = [key for key in keys if not self._has_stayed_tiered(topic, key)]
        calls = [PartitionCalls(self._shared, key, topic.id).run(step) for key in keys]
        try:
            async with asyncio.timeout(CHECK_TIMEOUT_S):
                results = await asyncio.gather(*calls, return_exceptions=True)
        except TimeoutError:
            return "the remote storage does not respond"
        if any(isinstance(each, BaseException) for each in results):
            return "the broker cannot use its remote storage"
        unfinished = [key for key, is_done in zip(keys, results, strict=True) if not is_done]
        return f"the leader of {unfinished[0]} has not done that yet" if unfinished else None
