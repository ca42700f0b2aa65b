"""How a configuration is written into the metadata log, so that Kafka 3.9 and 4.3 start on it.

Values are written as Kafka formats them, because the controller of Kafka 4.3 fails on `min.insync.replicas` with a
space. Kafka 4.3 also refuses a directory that has a topic with `segment.bytes` below 1 MiB; Kafka 3.9 and kstore take
14 and more. The record then holds 1 MiB, and the exact value lies in a tagged field, which both Kafkas skip (KIP-482):

    | resource type | resource name | key | value "1048576" | 1 field | tag 27507 | size | exact value in UTF-8 |

kstore reads the exact value. It is lost with the first snapshot that a Kafka writes; 1 MiB counts from then on.
"""

from functools import lru_cache
from typing import NamedTuple

from kstore.cluster.image import BROKER_RESOURCE, TOPIC_RESOURCE
from kstore.errors import InvalidConfigError
from kstore.log.topic_keys import BROKER_SYNONYMS, TOPIC_KEYS
from kstore.protocol.messages.metadata_records import ConfigRecord

# (resource type, key name) -> definition of the topic key. Includes broker keys that are synonyms in the same unit.
KEYS = {(TOPIC_RESOURCE, name): key for name, key in TOPIC_KEYS.items()} | {
    (BROKER_RESOURCE, broker_name): TOPIC_KEYS[name]
    for name, synonyms in BROKER_SYNONYMS.items()
    for broker_name, factor in synonyms
    if factor == 1
}

LEAST_SEGMENT_BYTES = 1024 * 1024

# Tag of the field with a configuration's exact value: "ks", far above the tags that Kafka gives out one by one.
EXACT_VALUE_TAG = 0x6B73


class Portable(NamedTuple):
    value: str | None
    exact: str | None = None  # if it differs from `value`


def make_portable(record: ConfigRecord) -> None:
    """Gives a ConfigRecord a value that both Kafkas accept, and a tagged field with the exact value if it differs."""
    value, exact = portable(record.resource_type, record.name, record.value)
    if value != record.value:
        record.value = value
        record.unknown_tags = None if exact is None else [(EXACT_VALUE_TAG, exact.encode())]


def is_portable(record: ConfigRecord) -> bool:
    """True if Kafka 3.9 and 4.3 start on this ConfigRecord."""
    value: str | None = record.value
    return portable(record.resource_type, record.name, value).value == value


def exact_value(record: ConfigRecord) -> str | None:
    """The configured value; None if the record deletes the key."""
    for tag, data in record.unknown_tags or ():
        if tag == EXACT_VALUE_TAG:
            return bytes(data).decode()
    value: str | None = record.value
    return value


@lru_cache(maxsize=1024)
def portable(resource_type: int, name: str, value: str | None) -> Portable:
    """Converts a configuration value to the form that the metadata log stores, which Kafka 3.9 and 4.3 accept.

    An invalid value is kept, because a later Kafka may accept it.
    """
    key = KEYS.get((resource_type, name))
    if key is None or value is None:
        return Portable(value)
    try:
        parsed = key.parse(value)
    except InvalidConfigError:
        # Replace an invalid version by the default. Earlier versions of kstore accepted any two numbers, and Kafka 3.9
        # does not start with such a value.
        return Portable(key.default if key.valid == "@version" else value)
    if key.name == "segment.bytes" and isinstance(parsed, int) and parsed < LEAST_SEGMENT_BYTES:
        return Portable(str(LEAST_SEGMENT_BYTES), exact=str(parsed))
    return Portable(key.format(parsed))
