"""Reads the status of a cluster with one client: kstore's own, or librdkafka if only that can use the login.

Both ask the brokers before they read the ISRs. In the other order, a broker could restart in between, and the status
would combine its old place in the ISRs with the response of its new process.
"""

import argparse
from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager
from functools import partial
from typing import TYPE_CHECKING

from kstore.cli.admin.min_isr import min_isr_of
from kstore.cli.clients.librdkafka import Connection
from kstore.cli.clients.options import DEFAULT_TIMEOUT, key_values
from kstore.cli.clients.partition import partitions_of
from kstore.cli.clients.pool import Pool, is_security_key
from kstore.cli.clients.survey import OPTIONAL_TIMEOUT_S, Survey
from kstore.cli.inspection.health import Status, status_of, topics_out_of_sync, with_problems, with_quorum
from kstore.cli.inspection.monitor import surveyed_status
from kstore.cli.inspection.moves import read_moves, with_moves
from kstore.cli.inspection.problems import Problems, read_problems
from kstore.cli.inspection.quorum import read_quorum
from kstore.cli.terminal.errors import CommandError
from kstore.cli.terminal.output import warn

if TYPE_CHECKING:
    from confluent_kafka.admin import AdminClient

RACKS_TIMEOUT_S = 2


@contextmanager
def status_client(options: argparse.Namespace) -> Iterator[Callable[[], Status]]:
    """Yields a function that reads the status, and raises CommandError if no broker responds."""
    try:
        pool = Pool.from_options(options)
    except CommandError as error:
        connection = Connection(options)
        yield partial(read_with_librdkafka, connection, connection.admin(), str(error))
    else:
        warn_of_unused_options(options)
        with pool:
            yield partial(read_with_pool, pool)


# --- kstore's own client ---


def warn_of_unused_options(options: argparse.Namespace) -> None:
    for key in key_values(options.client_options, "-X"):
        if not (is_security_key(key) or key in ("bootstrap.servers", "metadata.broker.list")):
            warn(f"-X {key} has no effect, because the status uses librdkafka only for logins that need it")


@contextmanager
def short_timeout(pool: Pool) -> Iterator[None]:
    """One silent broker does not hold the status up for long, unless --timeout says so."""
    timeout, pool.timeout = pool.timeout, OPTIONAL_TIMEOUT_S if pool.timeout is DEFAULT_TIMEOUT else pool.timeout
    try:
        yield
    finally:
        pool.timeout = timeout


def read_with_pool(pool: Pool) -> Status:
    brokers = Survey(pool, [])
    with short_timeout(pool):
        try:
            problems = read_problems(brokers).with_differences(brokers)
        except CommandError as error:
            problems = Problems([], dict.fromkeys(brokers.brokers, str(error)), has_failed_check=True)
    # Behind a port forward, only the bootstrap address responds.
    silent = set() if problems.is_unreachable else set(brokers.silent)
    survey = Survey(pool)
    partitions = list(survey.partitions.values())
    if topics_out_of_sync(partitions) and not (problems.has_broker_out_of_touch or problems.is_unreachable):
        with short_timeout(pool):
            earlier, survey = read_moves(brokers), Survey(pool)
            partitions = with_moves(list(survey.partitions.values()), earlier | read_moves(brokers))
    survey.silent |= brokers.silent
    status = surveyed_status(survey, partitions, problems)
    return with_problems(with_quorum(status, read_quorum(pool)), problems, silent)


# --- librdkafka ---


def read_with_librdkafka(connection: Connection, admin: "AdminClient", reason: str) -> Status:
    """It cannot ask for problems or moves, so a replica that is being added counts as out of sync."""
    brokers = connection.metadata(admin).brokers
    silent = silent_brokers(connection, admin, brokers)
    metadata = connection.metadata(admin)
    partitions = [each for _, topic in sorted(metadata.topics.items()) for each in partitions_of(topic)]
    racks = racks_of(connection, admin)
    min_isr = min_isr_of(connection, admin, topics_out_of_sync(partitions))
    nodes = {node.id: (f"{node.host}:{node.port}", racks.get(node.id)) for node in metadata.brokers.values()}
    status = status_of(metadata.cluster_id, nodes, metadata.controller_id, partitions, min_isr, set())
    return with_problems(status, Problems([], dict.fromkeys(brokers, reason)), silent)


def silent_brokers(connection: Connection, admin: "AdminClient", brokers: Iterable[int]) -> set[int]:
    """Sends each broker a request through librdkafka. A refusal counts as a response."""
    kinds, silent = connection.kafka.admin, set()
    for broker in brokers:
        resource = kinds.ConfigResource(kinds.ConfigResource.Type.BROKER, str(broker))
        try:
            connection.result(admin.describe_configs([resource], request_timeout=connection.timeout)[resource])
        except connection.kafka.KafkaException as error:
            if error.args[0].code() < 0:  # The negative codes are the client's own.
                silent.add(broker)
    return silent


def racks_of(connection: Connection, admin: "AdminClient") -> dict[int, str | None]:
    """librdkafka asks the controller. The status goes without racks while that one is dead."""
    try:
        described = admin.describe_cluster(request_timeout=min(RACKS_TIMEOUT_S, connection.timeout)).result()
    except connection.kafka.KafkaException:
        return {}
    return {node.id: node.rack for node in described.nodes}
