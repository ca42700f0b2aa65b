"""Sends records, and remembers the place in the input of each one that no broker has acknowledged.

The first failure ends the reading, and drops the records that are still queued. So no key gets a record after a gap,
and the user can repeat the missing ones without changing its order.
"""

import argparse
import math
import sys
import time
from collections.abc import Callable
from functools import partial
from typing import TYPE_CHECKING

from kstore.cli.clients.librdkafka import Connection
from kstore.cli.clients.offline import OfflinePartitions, offline_text
from kstore.cli.clients.options import key_values
from kstore.cli.commands.produce.first_records import FirstRecords
from kstore.cli.commands.produce.limits import Limits
from kstore.cli.commands.produce.places import Place, places_text
from kstore.cli.commands.produce.stall_reasons import StallReasons
from kstore.cli.commands.produce.stall_watch import StallWatch
from kstore.cli.terminal.errors import CommandError
from kstore.cli.terminal.held_signals import HeldSignals
from kstore.cli.terminal.output import count_text, print_json, warn
from kstore.cli.terminal.places import Key
from kstore.cli.terminal.progress import Progress
from kstore.cli.values.json_records import RecordToSend
from kstore.common.times import timestamp_text

if TYPE_CHECKING:
    from confluent_kafka import KafkaError, Message, Producer
    from confluent_kafka.admin import ClusterMetadata

RECORDS_PER_POLL = 32
# confluent-kafka splits a longer wait into parts, and runs further callbacks while the exception of one is pending.
WAIT_S = 0.1
# If the retention cannot be read, older records are refused.
DOUBTFUL_AGE_MS = 3_600_000
SLOW_LINK = "the brokers report no problem; a very slow link needs a longer --timeout or a lower -X batch.size"
# The record was dropped because of another failure.
PURGED = frozenset(("_PURGE_QUEUE", "_PURGE_INFLIGHT"))
# A broker refuses a whole batch because of one record, and confluent-kafka does not tell which one it is.
BAD_BATCH = frozenset(("INVALID_MSG", "INVALID_RECORD", "INVALID_TIMESTAMP", "_INVALID_DIFFERENT_RECORD"))
TOO_LARGE = frozenset(("MSG_SIZE_TOO_LARGE", "RECORD_LIST_TOO_LARGE"))
MISSING_TOPIC = frozenset(("UNKNOWN_TOPIC_OR_PART", "_UNKNOWN_TOPIC"))
# After these errors it is certain that the record is not in the log.
REFUSALS = BAD_BATCH | TOO_LARGE | {"TOPIC_AUTHORIZATION_FAILED", "_UNKNOWN_PARTITION", "_UNKNOWN_TOPIC"}


class RecordFailedError(Exception):
    """Ends the reading, because a record that was sent earlier has failed."""


class Sending:
    def __init__(
        self,
        connection: Connection,
        producer: Producer,
        options: argparse.Namespace,
        limits: Limits,
        signals: HeldSignals,
        progress: Progress,
    ) -> None:
        self._connection = connection
        self._producer = producer
        self._limits = limits
        self._signals = signals
        self._progress = progress
        self._topic: str = options.topic
        self._partition: int | None = options.partition
        self._keeps_partitions: bool = options.keep_partitions
        headers = key_values(options.header, "--header")
        for text in headers:
            text.encode()  # refuse invalid UTF-8 here, because it crashes the client library
        self._headers = [(key, value.encode()) for key, value in headers.items()]
        self._prints_results: bool = options.json
        self._key = None if options.key is None else options.key.encode()
        self._warned: set[str] = set()
        self.sent = 0
        self._last_sent: Place | None = None
        # The records that wait for a response or have failed, by their number in the order of sending.
        self._unacknowledged: dict[int, Place] = {}
        self._refused = 0
        self._record_failure = self._producer_failure = ""
        self._keeps_timestamps = not options.new_timestamps
        self._trusts_retention: bool = options.trust_retention
        has_own_timeout = connection.own_option("message.timeout.ms", "delivery.timeout.ms") is not None
        self._watch = StallWatch(math.inf if has_own_timeout else connection.failover_timeout)
        self._watched_s = 0.0
        self._stall_reasons = StallReasons(
            options, connection.own_option("acks", "request.required.acks") or options.acks
        )
        self._offline = OfflinePartitions(connection, producer, "records for an offline partition wait for its leader")
        self._keys: list[Key] = []
        self._first_records = FirstRecords(1)  # for a topic that the broker will create

    @property
    def failure(self) -> str:
        """Names the first record that has failed, and the reason. Empty if none has."""
        return self._record_failure or self._producer_failure

    def watch_leaders(self, metadata: ClusterMetadata) -> None:
        numbers = metadata.topics[self._topic].partitions if self._topic in metadata.topics else ()
        self._keys = [(self._topic, each) for each in numbers if self._partition in (None, each)]
        self._offline.note(metadata, self._keys)
        if numbers:
            self._first_records = FirstRecords(len(numbers))

    def send(self, record: RecordToSend, place: Place) -> None:
        """Raises CommandError if this record cannot be sent, and RecordFailedError for an earlier one."""
        for warning in record.warnings:
            self._warn_once(warning, place)
        key = record.key if self._key is None else self._key
        if key is None and self._limits.needs_key:
            raise CommandError(f"{place}: {self._topic}: the topic is compacted, so each record needs a key")
        partition = record.partition if self._keeps_partitions else self._partition
        arguments: dict[str, int] = {} if partition is None else {"partition": partition}
        if record.timestamp is not None and self._keeps_timestamps:
            arguments["timestamp"] = self._timestamp_to_send(record.timestamp, place)
        for name, _ in record.headers:
            if "\0" in name:
                raise CommandError(f"{place}: the header name {name!r:.60} has a NUL, which librdkafka cannot send")
        if self.sent == 1 and not self._keys:  # The first record makes the broker create the topic.
            self._await(0)
            self.watch_leaders(self._connection.metadata(self._producer))
        if (first := self._first_records.to_await(self.sent, key, partition)) is not None:
            self._await(first)
        headers, delivered = [*record.headers, *self._headers], partial(self._delivered, self.sent)
        while True:
            try:
                self._producer.produce(
                    self._topic, record.value, key, on_delivery=delivered, headers=headers, **arguments
                )
                break
            except BufferError:
                self._wait_for_room(place)
            except self._connection.kafka.KafkaException as error:
                if error.args[0].name() == "_FATAL":
                    self._on_producer_failure(error)
                    raise RecordFailedError from None
                is_too_large = error.args[0].name() in TOO_LARGE
                reason = self._limits.too_large_text if is_too_large else self._connection.topic_error(error.args[0])
                raise CommandError(f"{place}: {self._topic}: {reason}") from None
        self._unacknowledged[self.sent] = self._last_sent = place
        self.sent += 1
        if not self.sent % RECORDS_PER_POLL:
            self.poll()

    def _await(self, number: int) -> None:
        while number in self._unacknowledged:
            self._wait(self._producer.flush)

    def _warn_once(self, warning: str, place: Place) -> None:
        if warning not in self._warned:
            self._warned.add(warning)
            self._progress.clear()
            warn(f"{place}: {warning}")

    def _timestamp_to_send(self, timestamp_ms: int, place: Place) -> int:
        """librdkafka would replace 0 with the current time. Raises CommandError."""
        if timestamp_ms < 0:
            raise CommandError(
                f"{place}: the timestamp {timestamp_ms} is before 1970, which Kafka cannot store; correct it, or add"
                " --new-timestamps"
            )
        self._check_age(timestamp_ms, place)
        if timestamp_ms == 0:
            self._warn_once("the timestamp 0 becomes 1, as librdkafka cannot send 0", place)
        return max(1, timestamp_ms)

    def _check_age(self, timestamp_ms: int, place: Place) -> None:
        age_ms, retention_ms = 1000 * time.time() - timestamp_ms, self._limits.retention_ms
        if retention_ms is None:
            if age_ms > DOUBTFUL_AGE_MS and not self._trusts_retention:
                raise CommandError(
                    f"{place}: {self._topic}: the topic's retention cannot be read, and might delete this record at"
                    f" once, because its timestamp is {timestamp_text(timestamp_ms)}; get the permission"
                    " DescribeConfigs, add --trust-retention if it is long enough, or add --new-timestamps"
                )
        elif age_ms > retention_ms:
            raise CommandError(
                f"{place}: {self._topic}: retention.ms={retention_ms} would delete this record at once, because its"
                f" timestamp is {timestamp_text(timestamp_ms)}; give the topic a longer retention with `kstore topics"
                " create` or `alter` and -c retention.ms=-1, or add --new-timestamps"
            )

    def _wait_for_room(self, place: Place) -> None:
        if not self._unacknowledged:
            raise CommandError(f"{place}: the record does not fit into the queue; raise -X queue.buffering.max.kbytes")
        self._wait(self._producer.poll)

    def _wait(self, take: Callable[[float], int]) -> None:
        self._signals.raise_held()
        self._watch.on_input_held()
        self._take_responses(take, WAIT_S)
        self.poll()
        self._offline.check(self._keys)

    def on_waiting_for_input(self) -> bool:
        """Returns true if all records are acknowledged. Raises RecordFailedError, KeyboardInterrupt."""
        with self._signals.holding():
            self.poll()
            sys.stdout.flush()
        return not self._unacknowledged

    def poll(self) -> None:
        """Takes the responses that have arrived. Raises RecordFailedError."""
        self._take_responses(self._producer.poll, 0)
        self._progress.advance(0, f"{self.sent:,} records")
        if self.failure:
            raise RecordFailedError

    def _take_responses(self, take: Callable[[float], int], timeout_s: float) -> None:
        try:
            take(timeout_s)
        except (self._connection.kafka.KafkaException, SystemError) as error:
            # The producer has given up for good. If that ends a flush, confluent-kafka may lose the exception.
            self._on_producer_failure(error)
        if (now_s := time.monotonic()) - self._watched_s >= WAIT_S:
            self._watched_s = now_s
            self._give_up_if_stalled(now_s)

    def _on_producer_failure(self, error: Exception) -> None:
        self._producer_failure = self._producer_failure or f"{self._topic}: the producer has failed: {error}"

    def _give_up_if_stalled(self, now_s: float) -> None:
        oldest, acknowledged = next(iter(self._unacknowledged), None), self.sent - len(self._unacknowledged)
        if self._watch.is_stalled(now_s, oldest=oldest, sent=self.sent, acknowledged=acknowledged):
            assert oldest is not None
            reason = offline_text(self._offline.since_s) if self._offline.since_s else self._timeout_text()
            self._record_failure = self._record_failure or f"{self._unacknowledged[oldest]}: {self._topic}: {reason}"
            self._producer.purge(blocking=False)
        elif not self.failure and (reason := self._stall_reasons.new_reason(self._watch.stalled_s(now_s))):
            self._progress.clear()
            warn(f"{self._topic}: the records wait, because {reason}")

    def _timeout_text(self) -> str:
        reason, doubt = self._stall_reasons.diagnosis()
        if reason:
            return f"timed out, because {reason}"
        detail = self._connection.last_error or doubt or SLOW_LINK
        return f"timed out, because no broker has acknowledged the record ({detail})"

    def _delivered(self, number: int, error: KafkaError | None, message: Message) -> None:
        if error is not None:
            self._on_failure(self._unacknowledged[number], error, message)
            return
        del self._unacknowledged[number]
        if self._prints_results:
            print_json({"topic": message.topic(), "partition": message.partition(), "offset": message.offset()})

    def _on_failure(self, place: Place, error: KafkaError, message: Message) -> None:
        self._refused += error.name() in REFUSALS
        if not self._record_failure and error.name() not in PURGED:
            self._record_failure = f"{place}: {self._topic}: {self._reason(error, (self._topic, message.partition()))}"
            self._producer.purge(in_flight=False, blocking=False)

    def _reason(self, error: KafkaError, key: Key) -> str:
        if key in self._offline.since_s:
            return offline_text([key])
        if error.name() == "_MSG_TIMED_OUT":
            return self._timeout_text()
        if error.name() in MISSING_TOPIC and (reason := self._stall_reasons.diagnosis().reason):
            return reason
        if error.name() in TOO_LARGE:
            return "the record or its batch is too large for the topic (only for a batch, a lower -X batch.size helps)"
        if error.name() in BAD_BATCH:
            return f"{error.str()}, in the batch that begins here (-X batch.num.messages=1 finds the record)"
        return self._connection.topic_error(error)

    def finish(self) -> None:
        """Waits until each record was acknowledged or has failed.

        After a signal, it waits at most for `--timeout`.
        """
        deadline, warning_s = math.inf, time.monotonic() + 1
        while time.monotonic() < deadline:
            self._watch.on_input_held()
            self._take_responses(self._producer.flush, WAIT_S)
            if not (waiting := len(self._producer)):
                break
            if self._signals.is_asked:
                deadline = min(deadline, time.monotonic() + self._connection.timeout)
            if self.failure and time.monotonic() > warning_s:
                warning_s = math.inf
                self._progress.clear()
                warn(f"{self.failure}; reading has stopped, but other records still wait for a response")
            self._offline.check(self._keys)
            self._progress.advance(0, f"{waiting} records wait for a response")
        self._progress.clear()

    @property
    def end_text(self) -> str:
        """The place in the input up to which all records were sent."""
        return "the beginning" if self._last_sent is None else self._last_sent.end_text

    def missing_text(self) -> str:
        """Names the records to repeat. Empty if all were acknowledged."""
        if not (count := len(self._unacknowledged)):
            return ""
        state = "not written" if count == self._refused else "not written or not acknowledged"
        return f"{count_text(count, 'record')} of {self.sent} {state}: repeat {places_text(self._unacknowledged)}"
