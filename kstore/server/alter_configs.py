"""Changes of configurations that one request asks for: each resource is changed whole or refused, in one write.

Kafka: ConfigAdminManager.scala, ConfigurationControlManager.java, ControllerConfigurationValidator.scala.
"""

import logging
from collections import Counter
from collections.abc import Callable, Mapping, Sequence
from functools import partial
from typing import NamedTuple

from kstore.cluster.image import BROKER_RESOURCE, GROUP_RESOURCE, TOPIC_RESOURCE, ClusterImage
from kstore.cluster.tiered import check_turning_off
from kstore.cluster.topic_changes import TooManyRecordsError, check_size, config_records
from kstore.cluster.topic_names import validate_topic_name
from kstore.common.config_def import ConfigKey
from kstore.common.rate_limited_logger import RateLimitedLogger
from kstore.errors import ConfigError, InvalidRequestError, KafkaError, UnknownTopicOrPartitionError
from kstore.errors.frames import drop_frames
from kstore.errors.kafka_words import worded
from kstore.log.topic_keys import TOPIC_KEYS
from kstore.protocol.messages.metadata_records import ConfigRecord
from kstore.protocol.schema import Message
from kstore.server.config.config_keys import find_broker_key
from kstore.server.config.dynamic_config import (
    changes_between,
    check_broker,
    check_broker_name,
    check_topic,
    find_topic_key,
    usable_dynamic,
)
from kstore.server.config.server_config import GROUP_PROTOCOLS
from kstore.server.config.stored_passwords import from_stored, to_stored
from kstore.server.context import Context
from kstore.server.groups.group_configs import GROUP_KEYS, check_group

type FindKey = Callable[[str], ConfigKey | None]

rarely = RateLimitedLogger(logging.getLogger(__name__))

# A client may store thousands of keys of any length: the log names the first ones, and their first characters.
LOGGED_KEYS = 3
LOGGED_CHARACTERS = 100


class Wish(NamedTuple):
    """The change of one resource: `after` returns the new configuration for the old one."""

    resource_type: int
    name: str
    after: Callable[[Mapping[str, str], FindKey], dict[str, str]]


async def change_configs(context: Context, wishes: Sequence[Wish], *, validate_only: bool) -> list[KafkaError | None]:
    """Applies the valid configuration changes. Returns the error of each requested change, or None."""
    mentions = Counter((wish.resource_type, wish.name) for wish in wishes)
    refusals: list[KafkaError | None] = []
    records: list[Message] = []

    def decide(image: ClusterImage) -> list[Message]:
        records.clear()
        refusals.clear()
        for wish in wishes:
            try:
                if mentions[wish.resource_type, wish.name] > 1:
                    raise worded(
                        InvalidRequestError(f"the resource {wish.name!r} is in the request more than once"),
                        "Each resource must appear at most once.",
                    )
                records.extend(decide_one(context, image, wish))
                check_size(len(records))
                refusals.append(None)
            except TooManyRecordsError:
                raise
            except KafkaError as error:
                refusals.append(drop_frames(error))
        return [] if validate_only else list(records)

    try:
        wishes = await with_tiering_checks(context, wishes)
        await context.topics.change_configs([(wish.resource_type, wish.name) for wish in wishes], decide)
    except KafkaError as error:
        return [drop_frames(error)] * len(wishes)
    if not validate_only:
        log_unknown_keys(records)
        accepted = {
            (wish.resource_type, wish.name) for wish, refusal in zip(wishes, refusals, strict=True) if refusal is None
        }
        unchanged = accepted - {
            (record.resource_type, record.resource_name) for record in records if isinstance(record, ConfigRecord)
        }
        if context.secured_listeners is not None and (BROKER_RESOURCE, str(context.node_id)) in unchanged:
            # Reload the TLS stores although no value changed, because operators set the same location again after
            # replacing a store on the disk.
            context.secured_listeners.reload(context.config)
    return refusals


async def with_tiering_checks(context: Context, wishes: Sequence[Wish]) -> Sequence[Wish]:
    """The same changes, which now also raise the refusals of tiered storage. Raises KafkaError."""
    topics = [wish for wish in wishes if wish.resource_type == TOPIC_RESOURCE]
    if context.tiering is None or not topics:
        return wishes

    def changed(wish: Wish, stored: Mapping[str, str]) -> dict[str, str]:
        return wish.after(stored, find_topic_key)

    def checked(wish: Wish, stored: Mapping[str, str], _find_key: FindKey) -> dict[str, str]:
        after = changed(wish, stored)
        rules.check(wish.name, stored, after)
        return after

    rules = await context.tiering.prepare_changes({wish.name: partial(changed, wish) for wish in topics})
    return [w._replace(after=partial(checked, w)) if w.resource_type == TOPIC_RESOURCE else w for w in wishes]


def log_unknown_keys(records: Sequence[Message]) -> None:
    """Logs one line for all stored broker keys that no Kafka has. Kafka stores them too, for plugins."""
    unknown = [
        record.name
        for record in records
        if isinstance(record, ConfigRecord)
        and record.resource_type == BROKER_RESOURCE
        and record.value is not None
        and find_broker_key(record.name) is None
    ]
    if unknown:
        names = ", ".join(repr(name[:LOGGED_CHARACTERS]) for name in unknown[:LOGGED_KEYS])
        message = "broker configuration: stored keys that no Kafka knows, they have no effect: count=%d, first=%s"
        rarely.log("unknown", logging.WARNING, message, len(unknown), names)


def decide_one(context: Context, image: ClusterImage, wish: Wish) -> list[ConfigRecord]:
    """The records of one change. Raises the KafkaError that refuses it."""
    stored = image.configs.get((wish.resource_type, wish.name), {})
    if wish.resource_type == TOPIC_RESOURCE:
        after = wish.after(stored, find_topic_key)
        if not wish.name:
            raise worded(
                InvalidRequestError("a topic name is required; to set a default for all topics, configure the brokers"),
                "Default topic resources are not allowed.",
            )
        validate_topic_name(wish.name)
        check_topic(touched_or(TOPIC_KEYS, after, stored), context.config)
        check_turning_off(wish.name, stored, after)
        if wish.name not in image.topics:
            raise worded(
                UnknownTopicOrPartitionError(f"there is no topic {wish.name!r}"),
                f"The topic '{wish.name}' does not exist.",
            )
    elif wish.resource_type == BROKER_RESOURCE:
        check_broker_name(wish.name, context.node_id, is_change=True)
        try:
            after = decide_broker(context, stored, wish)
        except ConfigError as error:
            raise InvalidRequestError(str(error)) from None
    elif wish.resource_type == GROUP_RESOURCE and context.backend.dialect.has_group_configs:
        if not wish.name:
            raise worded(
                InvalidRequestError("a group id is required; to set a default for all groups, configure the brokers"),
                "Default group resources are not allowed.",
            )
        after = wish.after(stored, GROUP_KEYS.get)
        check_group(after, stored, context.config)
    else:
        kinds = f"topics (2), brokers (4) and groups (32; with ZooKeeper only if {GROUP_PROTOCOLS} has share)"
        raise InvalidRequestError(f"kstore configures {kinds}, not {wish.resource_type}")
    return config_records(wish.resource_type, wish.name, changes_between(stored, after))


def decide_broker(context: Context, stored: Mapping[str, str], wish: Wish) -> dict[str, str]:
    """The new configuration in its stored form. Raises KafkaError, ConfigError."""
    config, per_broker = context.config, wish.name != ""
    wished = wish.after(stored, find_broker_key)
    kept = {name: text for name, text in wished.items() if stored.get(name) == text}
    new = {name: text for name, text in wished.items() if name not in kept}
    usable = from_stored(usable_dynamic(kept, per_broker=per_broker), config)
    changed = check_broker(usable | new, config, per_broker=per_broker)
    if per_broker and context.secured_listeners is not None:
        context.secured_listeners.check(changed, named_keys=wish.after({}, find_broker_key))
    return kept | {name: to_stored(name, text, config) for name, text in new.items()}


def touched_or(known: Mapping[str, object], after: Mapping[str, str], stored: Mapping[str, str]) -> dict[str, str]:
    """The keys to validate: all except stored ones of Kafka that kstore does not support."""
    return {name: text for name, text in after.items() if name in known or stored.get(name) != text}
