"""Connections to the brokers of one cluster, which stay open and may be used by several threads."""

import argparse
import time
from collections import defaultdict
from collections.abc import Callable, Iterable, Sequence
from contextlib import suppress
from typing import Self

from kstore.cli.clients.broker_connection import Address, BrokerConnection, Security, parse_addresses
from kstore.cli.clients.client_keys import ADDRESS_KEYS, SECURITY_KEYS, unsupported_text
from kstore.cli.clients.options import (
    bootstrap_of,
    client_properties,
    key_values,
)
from kstore.cli.clients.refusals import (
    NO_COORDINATOR,
    NO_SUCH_TOPIC,
    NOT_CONTROLLER,
    UNKNOWN_TOPIC,
    NoSuchTopicError,
    TimedOutError,
    no_broker_text,
    reason,
    refusal,
)
from kstore.cli.terminal.errors import CommandError, ProviderError, UsageError
from kstore.errors.names import error_codes
from kstore.protocol.messages.find_coordinator import FindCoordinatorRequest
from kstore.protocol.messages.metadata import MetadataRequest, MetadataResponse
from kstore.protocol.schema import Message, RequestMessage

MAX_IDLE = 4
METADATA_VERSIONS = range(4, 11)
FIND_VERSIONS = range(3)
GROUP_KEY, TRANSACTION_KEY = 0, 1
RETRY_S = 0.1
NOT_YET = NO_COORDINATOR | error_codes("CONCURRENT_TRANSACTIONS")


class NoResponseError(CommandError):
    """The broker cannot be reached, or is silent."""


class SilenceError(NoResponseError):
    """The broker has accepted the connection, but has not responded to the request."""


def _security_of(options: argparse.Namespace) -> Security | None:
    """-X wins over the file. Raises UsageError."""
    own = key_values(getattr(options, "client_options", []), "-X")
    others = [key for key in own if key not in ADDRESS_KEYS and not key.startswith(SECURITY_KEYS)]
    if others and not options.uses_librdkafka:
        raise UsageError(f"-X: {unsupported_text(others)}")
    own = {key: value for key, value in own.items() if key.startswith(SECURITY_KEYS)}
    properties = client_properties(options, is_for_librdkafka=bool(own))
    if properties is None and not own:
        return None
    from kstore.cli.clients.client_config import ClientProperties
    from kstore.cli.clients.librdkafka_file import security_of_librdkafka

    if isinstance(properties, ClientProperties) and not own:
        return properties.security
    source = " or ".join(filter(None, [options.client_config, "-X" if own else None]))
    return security_of_librdkafka((properties.librdkafka_config() if properties else {}) | own, source)


class Pool:
    """`known` has the last address of each broker that was ever in the metadata."""

    def __init__(self, bootstrap: str, timeout: float, security: Security | None = None) -> None:
        self.bootstrap = bootstrap
        self.timeout = timeout
        self.known: dict[int, Address] = {}
        self._security = security
        self._first = parse_addresses(bootstrap)
        self._idle: defaultdict[Address, list[BrokerConnection]] = defaultdict(list)

    @classmethod
    def from_options(cls, options: argparse.Namespace) -> Self:
        """Raises UsageError for settings that only librdkafka can use. All pools of a command share one token."""
        if not hasattr(options, "client_security"):
            options.client_security = _security_of(options)
        return cls(bootstrap_of(options), options.timeout, options.client_security)

    @property
    def last_responder(self) -> Address:
        """The address that has responded to the last `ask_any`."""
        return self._first[0]

    @property
    def timeout_ms(self) -> int:
        """For a request. It is shorter than the timeout of the socket, so that the broker's own error arrives."""
        return round(1000 * max(0.8 * self.timeout, self.timeout - 1))

    def ask[ResponseType: Message](
        self, address: Address, request: RequestMessage[ResponseType], versions: range, *, may_repeat: bool = True
    ) -> ResponseType:
        """Sends the highest of `versions` that the broker has. Raises CommandError.

        The broker may have closed an idle connection, so only a request that `may_repeat` is sent on one.
        """
        try:
            if may_repeat and (link := self._take_idle(address)) is not None:
                with suppress(OSError):
                    return self._send(address, link, request, versions)
            return self._send(address, BrokerConnection(address, self.timeout, self._security), request, versions)
        except UnicodeError:
            raise NoResponseError(f"{address.host!r} is not a valid host name") from None
        except OSError as error:
            raise NoResponseError(f"{address}: {error.strerror or error}") from None

    def _take_idle(self, address: Address) -> BrokerConnection | None:
        with suppress(IndexError):
            while (link := self._idle[address].pop()).is_session_ending:
                link.close()
            return link
        return None

    def _send[ResponseType: Message](
        self, address: Address, link: BrokerConnection, request: RequestMessage[ResponseType], versions: range
    ) -> ResponseType:
        is_usable = True
        try:
            version, is_usable = link.best_version(request, versions), False
            response, is_usable = link.send(request, version), True
            return response
        except TimeoutError:
            raise SilenceError(f"{address} did not respond within {self.timeout:g} s") from None
        finally:
            if is_usable and len(self._idle[address]) < MAX_IDLE:
                self._idle[address].append(link)
            else:
                link.close()

    def ask_any[ResponseType: Message](
        self, request: RequestMessage[ResponseType], versions: range, final: tuple[type[CommandError], ...] = ()
    ) -> ResponseType:
        """Asks the brokers in turn, the last responsive one first. Raises CommandError, at once if it is `final`."""
        failure: CommandError = NoResponseError("no address is given")
        final = (UsageError, ProviderError, *final)
        for address in dict.fromkeys([*self._first, *self.known.copy().values()]):
            try:
                response = self.ask(address, request, versions)
            except final:
                raise
            except CommandError as error:
                failure = error
            else:
                self._first = list(dict.fromkeys([address, *self._first]))
                return response
        if self._security is not None and not isinstance(failure, NoResponseError):
            raise failure
        if self.known:
            raise NoResponseError(f"no broker answers ({failure})")
        raise NoResponseError(no_broker_text(self.bootstrap, str(failure), has_security=self._security is not None))

    def metadata(self, topics: Sequence[str] | None = None) -> MetadataResponse:
        """The metadata of these topics, or of all. Raises CommandError, also if one of `topics` is missing."""
        wanted = None if topics is None else [MetadataRequest.MetadataRequestTopic(name=name) for name in topics]
        response = self.ask_any(MetadataRequest(topics=wanted, allow_auto_topic_creation=False), METADATA_VERSIONS)
        self.known.update({each.node_id: Address(each.host, each.port) for each in response.brokers})
        for topic in response.topics if topics else ():
            if (code := topic.error_code) and not topic.partitions:
                if code == UNKNOWN_TOPIC:
                    raise NoSuchTopicError(f"{topic.name}: {NO_SUCH_TOPIC}")
                raise CommandError(f"{topic.name}: {reason(code, None)}")
        return response

    def ask_controller[ResponseType: Message](
        self, request: RequestMessage[ResponseType], versions: range, *, codes: Callable[[ResponseType], Sequence[int]]
    ) -> ResponseType:
        """Retries while the controller changes. `codes` returns the error codes in a response. Raises CommandError."""
        return self._ask_until_settled(
            "controller",
            self._find_controller,
            lambda address: self.ask(address, request, versions, may_repeat=False),
            lambda response: NOT_CONTROLLER not in codes(response),
        )

    def ask_coordinator[ResponseType: Message](
        self,
        key: str,
        request: RequestMessage[ResponseType],
        versions: range,
        *,
        codes: Callable[[ResponseType], Iterable[int]],
        key_type: int = GROUP_KEY,
    ) -> ResponseType:
        """As `ask_controller`, while the coordinator of a group or a transaction is dead, moves or is busy."""
        return self._ask_until_settled(
            "coordinator",
            lambda: self._find_coordinator(key, key_type),
            lambda address: self.ask(address, request, versions),
            lambda response: NOT_YET.isdisjoint(codes(response)),
        )

    def _find_controller(self) -> Address | CommandError:
        metadata = self.metadata([])
        if any(each.node_id == metadata.controller_id for each in metadata.brokers):
            return self.known[metadata.controller_id]
        return CommandError("the cluster has no controller: is ZooKeeper running?")

    def _find_coordinator(self, key: str, key_type: int) -> Address | CommandError:
        found = self.ask_any(FindCoordinatorRequest(key=key, key_type=key_type), FIND_VERSIONS)
        if not found.error_code:
            return Address(found.host, found.port)
        failure = refusal(found.error_code, found.error_message)
        if found.error_code not in NO_COORDINATOR:
            raise failure
        return failure

    def _ask_until_settled[ResponseType: Message](
        self,
        role: str,
        find: Callable[[], Address | CommandError],
        ask: Callable[[Address], ResponseType],
        is_final: Callable[[ResponseType], bool],
    ) -> ResponseType:
        """`find` returns the broker that has the role, or the error to raise if none has it by the deadline."""
        deadline = time.monotonic() + self.timeout
        while True:
            found = find()
            if isinstance(found, CommandError):
                failure = found
            else:
                try:
                    response = ask(found)
                    if is_final(response) or time.monotonic() > deadline:
                        return response
                except NoResponseError as error:
                    failure = TimedOutError(f"the {role} {error}")
            if time.monotonic() > deadline:
                raise failure
            time.sleep(RETRY_S)

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_error: object) -> None:
        self.close()

    def close(self) -> None:
        for address in list(self._idle):
            while (link := self._take_idle(address)) is not None:
                link.close()
