"""The clients of librdkafka for one attempt to reach a destination, and the meaning of their errors."""

import threading
from collections.abc import Callable, Mapping, Sequence
from concurrent.futures import Future, wait
from time import monotonic
from typing import Any

from confluent_kafka import Consumer, KafkaError, KafkaException, Producer
from confluent_kafka.admin import AdminClient

from kstore.errors import ConfigError, ForwardError

# A value is text, a number or a callback.
type ClientConfig = Mapping[str, Any]

# A call of librdkafka ignores signals, so each one waits only for this time.
STEP_S = 0.5
# For the calls that cannot continue after a timeout. They are made only after the destination has responded.
REQUEST_S = 20
# Exactly-once delivery depends on these keys, so users cannot set them.
OWN_KEYS = (
    "acks",
    "allow.auto.create.topics",
    "auto.offset.reset",
    "delivery.report.only.error",
    "enable.auto.commit",
    "enable.idempotence",
    "enable.partition.eof",
    "error_cb",
    "isolation.level",
    "on_delivery",
    "request.required.acks",
    "throttle_cb",
    "transactional.id",
)
LOGIN_ERRORS = ("_AUTHENTICATION", "_SSL")
# The client repeats a call that has failed with one of these, or has not finished yet.
WAITING = ("_TIMED_OUT", "_TIMED_OUT_QUEUE", "_TRANSPORT", "_ALL_BROKERS_DOWN")
# Only a person can end these errors. Any other one may pass, and leads to a new attempt.
FINAL = (
    "_UNSUPPORTED_FEATURE",
    "CLUSTER_AUTHORIZATION_FAILED",
    "INVALID_CONFIG",
    "INVALID_TRANSACTION_TIMEOUT",
    "POLICY_VIOLATION",
    "TOPIC_AUTHORIZATION_FAILED",
    "TOPIC_EXCEPTION",
    "TRANSACTIONAL_ID_AUTHORIZATION_FAILED",
    "UNSUPPORTED_COMPRESSION_TYPE",
)


class AttemptFailedError(Exception):
    """The transaction may be committed or not. Only a new producer can find that out."""


class SetupError(AttemptFailedError):
    """It is probably a mistake in the set-up, unless the same forwarder has worked before."""


class StoppedError(Exception):
    pass


def client_config(bootstrap_servers: str, config: ClientConfig) -> ClientConfig:
    """Raises ConfigError."""
    for key in config.keys() & OWN_KEYS:
        raise ConfigError(f"{key} cannot be set, because forwarding each record once depends on it")
    return {"bootstrap.servers": bootstrap_servers, **config}


class Clients:
    """Its methods raise AttemptFailedError, StoppedError, ForwardError and ConfigError."""

    def __init__(
        self, config: ClientConfig, brokers: Sequence[str], stop: threading.Event, on_delay: Callable[[str], None]
    ) -> None:
        """`brokers` are further addresses. `on_delay` gets the reason while a call waits for a connection."""
        self._config = config
        self._addresses = ",".join(dict.fromkeys([*config["bootstrap.servers"].split(","), *brokers]))
        self._stop = stop
        # The callback must not refer to this object, or its clients would run until the garbage collector finds them.
        self._errors: dict[str, str] = {}
        self._on_delay = on_delay
        self.allow(0)

    @property
    def has_errors(self) -> bool:
        return bool(self._errors)

    def forget_errors(self) -> None:
        self._errors.clear()

    def allow(self, timeout_s: float) -> None:
        """The following calls may take this time together."""
        self._timeout_s, self._deadline_s = timeout_s, monotonic() + timeout_s

    def admin(self) -> AdminClient:
        return self._create(AdminClient, {})

    def producer(self, config: ClientConfig) -> Producer:
        return self._create(Producer, config)

    def consumer(self, isolation: str) -> Consumer:
        """It joins no group, and fetches little ahead."""
        config = {
            "group.id": "kstore-forward",
            "enable.auto.commit": False,
            "isolation.level": isolation,
            "auto.offset.reset": "error",
            "enable.partition.eof": True,
            "check.crcs": True,
            "fetch.wait.max.ms": 10,
            "max.partition.fetch.bytes": 4096,
            "queued.min.messages": 1,
            "fetch.queue.backoff.ms": 10,
            "receive.message.max.bytes": 2**31 - 1,
        }
        return self._create(Consumer, config)

    def _create[Result](self, kind: Callable[[dict[str, Any]], Result], config: ClientConfig) -> Result:
        errors = self._errors

        def on_error(error: KafkaError) -> None:
            if not error.fatal():  # The next call raises a fatal one.
                errors[error.name()] = error.str()

        common = {
            "client.id": "kstore-forward",
            "log_level": 0,
            "error_cb": on_error,
            # A client with partitions can deadlock when it returns to the bootstrap address (librdkafka's issue 5476).
            "metadata.recovery.strategy": "none",
        }
        try:
            return kind({**common, **config, **self._config, "bootstrap.servers": self._addresses})
        except KafkaException as error:
            raise ConfigError(error.args[0].str()) from None

    def wait(self, producer: Producer, call: Callable[[float], object]) -> None:
        """For a step of a transaction, which continues when it is called again after a timeout."""
        while True:
            try:
                call(STEP_S)
                return
            except KafkaException as failure:
                error = failure.args[0]
                if error.name() not in WAITING or error.fatal() or error.txn_requires_abort():
                    raise self.explained(error) from None
            producer.poll(0)
            self.check()

    def error_of[Result](self, admin: AdminClient, future: Future[Result]) -> KafkaError | None:
        """Waits for a call of the admin client."""
        while not wait([future], STEP_S).done:
            admin.poll(0)
            self.check()
        return next(iter(getattr(future.exception(), "args", ())), None)

    def ask[Result](self, call: Callable[..., Result], *arguments: object) -> Result:
        self.check()
        try:
            return call(*arguments, timeout=min(REQUEST_S, self._timeout_s))
        except KafkaException as failure:
            raise self.explained(failure.args[0]) from None

    def pause(self) -> None:
        self._stop.wait(STEP_S)

    def check(self) -> None:
        if self._stop.is_set():
            raise StoppedError
        for name in self._errors.keys() & LOGIN_ERRORS:
            raise SetupError(self._errors[name])
        if monotonic() > self._deadline_s:
            raise AttemptFailedError(self._reason or f"no response within {self._timeout_s:g} s")
        if self._reason:
            self._on_delay(self._reason)

    @property
    def _reason(self) -> str | None:
        return next((text for name, text in self._errors.items() if name != "_ALL_BROKERS_DOWN"), None)

    def explained(self, error: KafkaError) -> Exception:
        if error.name() in FINAL:
            return ForwardError(f"{self._config['bootstrap.servers']} refuses the forwarder: {error.str()}")
        return AttemptFailedError((error.name() in WAITING and self._reason) or error.str())
