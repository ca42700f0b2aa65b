"""What a topic accepts. `kstore produce` fits its batches to it, and stops before a record that it would lose.

A broker refuses a whole batch because of one record, so a check here spares the neighbours of that record.
"""

import argparse
import math
from collections.abc import Mapping
from contextlib import suppress
from typing import NamedTuple

from kstore.cli.clients.librdkafka import ClientConfig, Connection
from kstore.cli.terminal.errors import CommandError, UsageError
from kstore.cli.terminal.output import warn

# The defaults of batch.size. A topic that works with Java's producers accepts batches of their size.
LIBRDKAFKA_BATCH_BYTES, JAVA_BATCH_BYTES = 1_000_000, 16_384
# A batch can grow if the broker compresses it again.
BATCH_SHARE = 0.9
# The largest record if its size in the log is unknown. It fits into the default of socket.request.max.bytes.
UNKNOWN_LIMIT_BYTES = 100_000_000
# The values that librdkafka allows for its message.max.bytes.
LOWEST_LIMIT_BYTES, HIGHEST_LIMIT_BYTES = 1000, 1_000_000_000
SETTINGS_TIMEOUT_S = 3
# The queue of librdkafka is long enough for full batches to many partitions, and short enough for a small machine.
QUEUE_BYTES = 32 * 1024 * 1024
SIZE_KEYS = ("max.message.bytes", "segment.bytes")
POLICY, RETENTION, TIMESTAMP_TYPE = "cleanup.policy", "retention.ms", "message.timestamp.type"


class Setting(NamedTuple):
    value: str
    origin: str


class Limits(NamedTuple):
    """`origin` tells the user where `record_bytes` comes from."""

    record_bytes: int = UNKNOWN_LIMIT_BYTES
    origin: str = "the default; -X message.max.bytes=N raises it"
    batch_bytes: int = JAVA_BATCH_BYTES
    needs_key: bool = False
    # The age at which a record is deleted because of its own timestamp. None if it is unknown.
    retention_ms: float | None = None

    @property
    def text_bytes(self) -> int:
        """The longest row or document. Escapes and indentation can make it several times longer than its record."""
        return self.record_bytes + min(7 * self.record_bytes, UNKNOWN_LIMIT_BYTES) + LIBRDKAFKA_BATCH_BYTES

    @property
    def too_large_text(self) -> str:
        return f"the record is too large for the limit of {self.record_bytes} bytes ({self.origin})"

    def client_config(self) -> ClientConfig:
        """librdkafka applies message.max.bytes to batches too."""
        largest = min(max(self.record_bytes, self.batch_bytes, LOWEST_LIMIT_BYTES), HIGHEST_LIMIT_BYTES)
        queue_kbytes = max(QUEUE_BYTES, largest) // 1024 + 1
        return {
            "message.max.bytes": largest,
            "batch.size": self.batch_bytes,
            "queue.buffering.max.kbytes": queue_kbytes,
        }


def read_limits(connection: Connection, options: argparse.Namespace) -> Limits:
    """The defaults apply if the settings cannot be read, as without the permission or with Kerberos."""
    settings: dict[str, Setting] = {}
    with suppress(CommandError):  # If no broker responds, the producer reports it.
        try:
            settings = _read_settings(options)
        except UsageError as error:
            warn(f"the topic's size limit and retention are not checked: {error}")
    sizes = {settings[key].origin: int(settings[key].value) for key in SIZE_KEYS if key in settings}
    values = {key: each.value for key, each in settings.items()}
    limits = Limits(needs_key="compact" in values.get(POLICY, ""), retention_ms=_retention_ms(values))
    if sizes:
        origin = min(sizes, key=sizes.__getitem__)
        size = min(sizes[origin], HIGHEST_LIMIT_BYTES)
        limits = limits._replace(batch_bytes=max(1, min(int(BATCH_SHARE * size), LIBRDKAFKA_BATCH_BYTES)))
        # A broker measures a batch after its compression, so a compressed record may be far larger than the limit.
        codec = connection.own_option("compression.type", "compression.codec") or options.compression
        if codec == "none" or size > limits.record_bytes:
            limits = limits._replace(record_bytes=size, origin=origin)
    if (own := connection.own_option("batch.size")) is not None:
        limits = limits._replace(batch_bytes=_number(own))
    if (own := connection.own_option("message.max.bytes")) is not None:
        return limits._replace(record_bytes=_number(own), origin="-X message.max.bytes")
    return limits


def _number(text: str) -> int:
    """librdkafka has accepted the text, and reads it as C does."""
    with suppress(ValueError):
        return int(text, 0)
    return HIGHEST_LIMIT_BYTES


def _retention_ms(values: Mapping[str, str]) -> float | None:
    if RETENTION not in values:
        return None
    counts_age = "delete" in values.get(POLICY, "") and values.get(TIMESTAMP_TYPE) != "LogAppendTime"
    return int(values[RETENTION]) if counts_age and int(values[RETENTION]) >= 0 else math.inf


def _read_settings(options: argparse.Namespace) -> dict[str, Setting]:
    """By the keys of topics. A missing topic will get a broker's defaults. Raises CommandError."""
    from kstore.cli.clients.pool import Pool
    from kstore.cli.clients.survey import Survey
    from kstore.cli.inspection.configs import read_broker_config, read_values
    from kstore.log.topic_keys import described_default

    keys = [*SIZE_KEYS, POLICY, RETENTION, TIMESTAMP_TYPE]
    with Pool.from_options(options) as pool:
        pool.timeout = min(SETTINGS_TIMEOUT_S, pool.timeout)
        if options.topic in (survey := Survey(pool)).topics:
            values = read_values(pool, [options.topic], keys).get(options.topic, {})
            return {key: Setting(value, f"the topic's {key}") for key, value in values.items() if value}
        rows = read_broker_config(survey, min(survey.brokers, default=0)) or ()
    values = {row["key"]: row["value"] for row in rows if row["value"]}
    defaults = {key: described_default(key, values) for key in keys}
    return {key: Setting(found[1], f"the broker's {found[0]}") for key, found in defaults.items() if found}
