"""One look at a cluster: its metadata, and requests to all brokers that a figure needs, at the same time."""

import argparse
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from copy import copy

from kstore.cli.clients.broker_connection import Address, UnsupportedRequestError
from kstore.cli.clients.options import DEFAULT_TIMEOUT
from kstore.cli.clients.partition import Partition
from kstore.cli.clients.pool import NoResponseError, Pool, SilenceError
from kstore.cli.clients.refusals import NO_SUCH_TOPIC, NoSuchTopicError
from kstore.cli.terminal.errors import CommandError
from kstore.cli.terminal.output import warn
from kstore.cli.terminal.places import ByTopic, Key, by_topic, choose_partitions
from kstore.protocol.schema import Message, RequestMessage

MAX_THREADS = 8
# A list does not wait long for one silent broker, unless --timeout says so.
OPTIONAL_TIMEOUT_S = 3


class Survey:
    """`notices` say why figures are missing. A broker in `silent` has not responded, and is not asked again."""

    def __init__(self, pool: Pool, topics: Sequence[str] | None = None) -> None:
        """Reads the metadata of these topics, or of all. Raises CommandError, also for a missing topic."""
        metadata = pool.metadata(topics)
        self.pool = pool
        self.cluster_id = metadata.cluster_id or ""
        self.controller_id = metadata.controller_id
        self.brokers = {each.node_id: Address(each.host, each.port) for each in metadata.brokers}
        self.racks = {each.node_id: each.rack for each in metadata.brokers}
        self.silent: dict[int, str] = {}
        # The silent brokers to which no connection was made.
        self.unreachable: set[int] = set()
        self.notices: set[str] = set()
        self.has_all_groups = True
        self.topic_ids = {each.name: each.topic_id for each in metadata.topics}
        self.topics: dict[str, list[Partition]] = {}
        for topic in metadata.topics:
            name = topic.name or ""
            self.topics[name] = sorted(
                Partition(
                    name,
                    each.partition_index,
                    each.leader_id if each.leader_id in self.brokers else None,
                    each.replica_nodes,
                    each.isr_nodes,
                )
                for each in topic.partitions
            )
        self.partitions = {(name, each.number): each for name in sorted(self.topics) for each in self.topics[name]}

    def aside(self) -> Survey:
        """A copy for requests that may wait for ZooKeeper or a controller, so that a timeout marks no broker silent."""
        other = copy(self)
        other.silent, other.unreachable, other.notices = dict(self.silent), set(self.unreachable), set()
        return other

    def chosen(self, topic: str, numbers: Sequence[int]) -> list[Key]:
        """These partitions of a topic, or all. Raises CommandError."""
        if topic not in self.topics:
            raise NoSuchTopicError(f"{topic}: {NO_SUCH_TOPIC}")
        return choose_partitions(topic, len(self.topics[topic]), numbers)

    def ask_each[ResponseType: Message](
        self, requests: Mapping[int, RequestMessage[ResponseType]], versions: range
    ) -> dict[int, ResponseType]:
        """Broker id -> its response, if there is one."""

        def ask(broker: int) -> ResponseType | None:
            try:
                return self.pool.ask(self.brokers[broker], requests[broker], versions)
            except NoResponseError as error:
                self.silent[broker] = str(error)
                if not isinstance(error, SilenceError):
                    self.unreachable.add(broker)
                self.notices.add(f"broker {broker} is in the cluster, but does not report its state: {error}")
            except UnsupportedRequestError:
                pass  # an old broker has no such figure
            except CommandError as error:
                self.notices.add(str(error))
            return None

        brokers = [each for each in requests if each in self.brokers and each not in self.silent]
        if len(brokers) > 1:
            with ThreadPoolExecutor(MAX_THREADS) as threads:
                responses = list(threads.map(ask, brokers))
        else:
            responses = list(map(ask, brokers))
        return {broker: each for broker, each in zip(brokers, responses, strict=True) if each is not None}

    def ask_all[ResponseType: Message](
        self, request: RequestMessage[ResponseType], versions: range
    ) -> dict[int, ResponseType]:
        return self.ask_each(dict.fromkeys(self.brokers, request), versions)

    def ask_one[ResponseType: Message](
        self, request: RequestMessage[ResponseType], versions: range
    ) -> ResponseType | None:
        """Asks the controller, or another broker if that one is silent."""
        for broker in sorted(self.brokers, key=lambda each: each != self.controller_id):
            response = self.ask_each({broker: request}, versions).get(broker)
            if broker not in self.silent:
                return response
        return None

    def ask_leaders[ResponseType: Message](
        self, keys: Iterable[Key], request_for: Callable[[ByTopic], RequestMessage[ResponseType]], versions: range
    ) -> list[ResponseType]:
        """Leaves out partitions without a leader."""
        led: dict[int, list[Key]] = {}
        for key in keys:
            if key in self.partitions and (leader := self.partitions[key].leader) is not None:
                led.setdefault(leader, []).append(key)
        return list(self.ask_each({id: request_for(by_topic(own)) for id, own in led.items()}, versions).values())

    def warn_of_notices(self) -> None:
        for notice in sorted(self.notices):
            warn(notice)


@contextmanager
def short_timeout(pool: Pool) -> Iterator[None]:
    """One silent broker does not hold up the command for long, unless --timeout says so."""
    timeout = pool.timeout
    if timeout is DEFAULT_TIMEOUT:  # by identity, because --timeout 10 is equal to it
        pool.timeout = OPTIONAL_TIMEOUT_S
    try:
        yield
    finally:
        pool.timeout = timeout


@contextmanager
def short_survey(options: argparse.Namespace) -> Iterator[Survey]:
    """A survey that does not wait long for a silent broker. Raises CommandError."""
    with Pool.from_options(options) as pool, short_timeout(pool):
        yield Survey(pool)
