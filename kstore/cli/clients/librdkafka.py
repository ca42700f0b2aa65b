"""Clients of confluent-kafka, and error messages for their errors.

The extra `cli` installs the library. Only `produce`, `consume` and `forward` need it.
"""

import argparse
import re
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from types import ModuleType
from typing import TYPE_CHECKING, Any

from kstore.cli.clients.options import (
    bootstrap_of,
    client_properties,
    key_values,
)
from kstore.cli.clients.refusals import NO_SUCH_TOPIC, NoSuchTopicError, no_broker_text, security_hint
from kstore.cli.terminal.errors import CommandError, UsageError
from kstore.cli.terminal.places import ARCHIVE_HINT
from kstore.common.extras import how_to_install
from kstore.errors.kafka_words import own_words

if TYPE_CHECKING:
    from confluent_kafka import Consumer, KafkaError, Producer, ShareConsumer
    from confluent_kafka.admin import ClusterMetadata

    type Client = Consumer | Producer

# Configuration of librdkafka. A value is text, a number or a callback.
type ClientConfig = dict[str, Any]

RETRY_S = 0.2
# A client with partitions can deadlock when it returns to the bootstrap address (librdkafka's issue 5476).
NO_REBOOTSTRAP: ClientConfig = {"metadata.recovery.strategy": "none"}
# Errors that end when a partition has a leader again, or a group its coordinator.
FAILOVER_ERRORS = frozenset(
    (
        "_ALL_BROKERS_DOWN",
        "_TIMED_OUT",
        "_TIMED_OUT_QUEUE",
        "_TRANSPORT",
        "_UNKNOWN_BROKER",
        "_WAIT_COORD",
        "BROKER_NOT_AVAILABLE",
        "COORDINATOR_LOAD_IN_PROGRESS",
        "COORDINATOR_NOT_AVAILABLE",
        "FENCED_LEADER_EPOCH",
        "KAFKA_STORAGE_ERROR",
        "LEADER_NOT_AVAILABLE",
        "NOT_COORDINATOR",
        "NOT_LEADER_FOR_PARTITION",
        "OFFSET_NOT_AVAILABLE",
        "REPLICA_NOT_AVAILABLE",
        "REQUEST_TIMED_OUT",
        "UNKNOWN_LEADER_EPOCH",
    )
)
# Parts of librdkafka's message around the reason: the address from the command line, and the duration.
CONNECT_FAILED = re.compile(r"^.*?/bootstrap: |^\S+: (?=Connect)| \(after \d+ms in state \w+.*\)$")


def confluent_kafka() -> ModuleType:
    """The client library. Raises CommandError if it is not installed."""
    try:
        import confluent_kafka
    except ImportError as error:
        cure = how_to_install("cli", "confluent-kafka")
        raise CommandError(f"this command needs confluent-kafka ({error}): {cure}") from None
    library: ModuleType = confluent_kafka
    return library


class Connection:
    """Creates clients for one cluster, and explains their errors."""

    def __init__(self, options: argparse.Namespace) -> None:
        self.kafka = confluent_kafka()
        self.timeout: float = options.timeout
        self.failover_timeout: float = getattr(options, "failover_timeout", 0)
        self._client_options = key_values(options.client_options, "-X")
        if (properties := client_properties(options, is_for_librdkafka=True)) is not None:
            self._client_options = properties.librdkafka_config() | self._client_options
        self._source = " or ".join(filter(None, [options.client_config, options.client_options and "-X"])) or "-X"
        if self._client_options.get("ssl.keystore.location"):
            from kstore.cli.clients.librdkafka_file import with_jks_as_pem

            self._client_options = with_jks_as_pem(self._client_options, self._source)
        self.bootstrap = bootstrap_of(options)
        self._has_security = self._client_options.get("security.protocol", "plaintext").lower() != "plaintext"
        self._security_error: str | None = None
        self.last_error: str | None = None
        self.is_refused = False
        self.was_answered = False

    def config(self, extra: ClientConfig | None = None) -> ClientConfig:
        return {
            "bootstrap.servers": self.bootstrap,
            "client.id": "kstore-cli",
            # Turn off librdkafka's log, because it would print the same errors in other words, and repeatedly.
            "log_level": 0,
            "error_cb": self._on_error,
            **(extra or {}),
            **self._client_options,
        }

    def own_options(self) -> ClientConfig:
        """The options of librdkafka that the user has given."""
        return dict(self._client_options)

    def own_option(self, *names: str) -> str | None:
        """The value that the user has given to an option of librdkafka, which may have several names."""
        return next((self._client_options[name] for name in names if name in self._client_options), None)

    def own_flag(self, name: str, *, default: bool) -> bool:
        text = self.own_option(name)
        return default if text is None else text.lower() not in ("false", "f", "0")

    def _on_error(self, error: KafkaError) -> None:
        kinds = self.kafka.KafkaError
        if error.code() == kinds._ALL_BROKERS_DOWN:
            self.is_refused = True
        elif error.code() in (kinds._TRANSPORT, kinds._RESOLVE, kinds._SSL, kinds._AUTHENTICATION):
            self.last_error = CONNECT_FAILED.sub("", error.str())
            if error.code() in (kinds._SSL, kinds._AUTHENTICATION):
                self._security_error = self.last_error

    def producer(self, config: ClientConfig) -> Producer:
        return self._make(self.kafka.Producer, NO_REBOOTSTRAP | config)

    def consumer(self, config: ClientConfig) -> Consumer:
        return self._make(self.kafka.Consumer, NO_REBOOTSTRAP | config)

    def share_consumer(self, config: ClientConfig) -> ShareConsumer:
        if not hasattr(self.kafka, "ShareConsumer"):
            raise CommandError("a share group needs confluent-kafka 2.15 or later: pip install -U confluent-kafka")
        return self._make(self.kafka.ShareConsumer, NO_REBOOTSTRAP | config)

    def _make[Made](self, client: Callable[[ClientConfig], Made], config: ClientConfig) -> Made:
        try:
            return client(self.config(config))
        except self.kafka.KafkaException as error:
            raise UsageError(f"{self._source}: {error.args[0].str()}") from None
        except (TypeError, ValueError) as error:
            raise UsageError(f"{self._source}: {error}") from None

    def explain(self, error: KafkaError) -> str:
        """A one-line message for an error of the client or the broker."""
        unreachable = (self.kafka.KafkaError._TRANSPORT, self.kafka.KafkaError._ALL_BROKERS_DOWN)
        was_refused = self.last_error or self.is_refused
        if error.code() in unreachable or (error.code() == self.kafka.KafkaError._TIMED_OUT and was_refused):
            return self.unreachable()
        if error.code() == self.kafka.KafkaError._TIMED_OUT:
            return f"{self.bootstrap} did not respond within {self.timeout:g} s: try again, or use a longer --timeout"
        if error.name() == "_MAX_POLL_EXCEEDED":
            return f"{error.str()}, so records will repeat; for a slow reader, raise -X max.poll.interval.ms"
        if error.name() == "OFFSET_NOT_AVAILABLE":
            return f"a leader does not know the offsets yet{ARCHIVE_HINT}"
        return own_words(error.str())

    def unreachable(self) -> str:
        if self._security_error:
            return f"{self.bootstrap}: {self._security_error}"
        return no_broker_text(self.bootstrap, self.last_error, has_security=self._has_security)

    @contextmanager
    def errors(self, what: str = "") -> Iterator[None]:
        """Turns client errors into CommandError. `what` is the beginning of the message."""
        try:
            yield
        except self.kafka.KafkaException as error:
            text = self.explain(error.args[0])
            raise CommandError(f"{what}: {text}" if what else text) from None

    def is_failover_error(self, error: KafkaError) -> bool:
        return error.name() in FAILOVER_ERRORS and self._security_error is None

    def through_failover[Made](self, client: Client, ask: Callable[[], Made]) -> Made:
        """Calls `ask` until a new leader answers, for at most `failover_timeout`. Raises CommandError."""
        return self._repeat(ask, self.failover_timeout, client=client)

    def at_coordinator[Made](self, group: str, ask: Callable[[], Made]) -> Made:
        """Calls `ask` again while the coordinator is being elected or loaded. Raises CommandError."""
        return self._repeat(ask, self.timeout, subject=group)

    def _repeat[Made](
        self, ask: Callable[[], Made], timeout: float, *, subject: str = "", client: Client | None = None
    ) -> Made:
        deadline = time.monotonic() + timeout
        while True:
            with self.errors(subject):
                try:
                    return ask()
                except self.kafka.KafkaException as error:
                    if not self.is_failover_error(error.args[0]) or time.monotonic() >= deadline:
                        raise
            time.sleep(RETRY_S)
            if client is not None:
                self._is_answered(client)  # renews the client's metadata

    def run_at_most(self, timeout_s: float, last_calls: Callable[[], object]) -> None:
        """For calls such as `close`, which take minutes without a broker and ignore signals. They run in a thread.

        The client must not be used afterwards, because they may still be running.
        """

        def run() -> None:
            with suppress(self.kafka.KafkaException):
                last_calls()

        (thread := threading.Thread(target=run, daemon=True)).start()
        thread.join(timeout_s)

    def wait_for_broker(self, client: Client) -> None:
        """Waits until a broker answers again, after all were down. Raises CommandError."""
        deadline = time.monotonic() + self.failover_timeout
        while not self._is_answered(client):
            if self._security_error is not None or time.monotonic() >= deadline:
                raise CommandError(self.unreachable())
        self.is_refused = False

    def _is_answered(self, client: Client) -> bool:
        try:
            client.list_topics(timeout=min(0.5, self.timeout))
        except self.kafka.KafkaException:
            return False
        return True

    def metadata(self, client: Client, topic: str | None = None) -> ClusterMetadata:
        """The cluster's metadata. Raises CommandError, also if `topic` does not exist."""
        # Requests all topics, because a request for a single one may create it.
        deadline, is_first = time.monotonic() + self.timeout, not self.was_answered
        while True:
            try:
                found = client.list_topics(timeout=min(0.5, self.timeout))
                self.was_answered, self.is_refused = True, False
                break
            except self.kafka.KafkaException as error:
                client.poll(0)  # runs the error callback, which receives the reason
                if self.is_refused and self.was_answered and self.failover_timeout:
                    self.wait_for_broker(client)
                elif self.is_refused or time.monotonic() >= deadline:
                    raise CommandError(self.explain(error.args[0])) from None
                elif is_first and not self._has_security and (hint := security_hint(self.bootstrap)):
                    raise CommandError(hint) from None  # librdkafka may try such a listener until the timeout
                is_first = False
        if topic is not None and topic not in found.topics:
            raise NoSuchTopicError(f"{topic}: {NO_SUCH_TOPIC}")
        return found

    def topic_error(self, error: KafkaError) -> str:
        if error.code() == self.kafka.KafkaError.UNKNOWN_TOPIC_OR_PART:
            return NO_SUCH_TOPIC
        return self.explain(error)
