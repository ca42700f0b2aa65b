"""Scenarios with one partition that has many producers, segments or aborted transactions."""

import time

from benchmarks.growth.requests import (
    TRANSACTION,
    ask_all,
    check,
    coordinator,
    create_log,
    create_log_away_from,
    leader_of,
    wait_in_sync,
)
from benchmarks.growth.site import Scenario, Site, wait_for
from benchmarks.growth.topics import delete_records_request, list_offsets_request
from kstore.model import READ_COMMITTED
from kstore.protocol.messages.add_partitions_to_txn import AddPartitionsToTxnRequest
from kstore.protocol.messages.describe_log_dirs import DescribeLogDirsRequest
from kstore.protocol.messages.describe_producers import DescribeProducersRequest
from kstore.protocol.messages.end_txn import EndTxnRequest
from kstore.protocol.messages.init_producer_id import InitProducerIdRequest
from tests.fix_broker import Client, batch, fetch_request, produce_request
from tests.judge.wire_client import batch as producer_batch

TOPIC = "log"
KEY = (TOPIC, 0)
# A batch that is newer than the first one of its segment by this time begins a new segment.
SEGMENT_MS = 3_600_000
ROLLING = {"segment.ms": str(SEGMENT_MS), "retention.ms": "-1"}
TRANSACTIONAL_IDS = 100


def produce_all(client: Client, batches: list[bytes]) -> None:
    for response in ask_all(client, (produce_request({KEY: each}, timeout_ms=60_000) for each in batches), 9):
        check(response.responses[0].partition_responses)


def restart_leader(site: Site) -> Client:
    """Returns a connection to the next leader."""
    for operation, is_clean in (("restart after a kill", False), ("restart", True)):
        leader = leader_of(site, TOPIC)
        with site.measure(operation):
            site.restart(leader, is_clean=is_clean)
            wait_in_sync(site, 1)
    return site.client(leader_of(site, TOPIC))


def producers(site: Site, size: int) -> None:
    client = site.client(create_log(site, TOPIC, ROLLING))
    batches = [batch(b"value", producer_id=number, producer_epoch=0, base_sequence=0) for number in range(size)]
    with site.measure("produce"):
        produce_all(client, batches)
    with site.measure("five snapshots"):
        for number in range(1, 6):
            produce_all(client, [batch(b"value", timestamp=2 * number * SEGMENT_MS)])
    with site.measure("describe"):
        wanted = [DescribeProducersRequest.TopicRequest(name=TOPIC, partition_indexes=[0])]
        (found,) = client.ask(DescribeProducersRequest(topics=wanted), 0).topics[0].partitions
        assert len(found.active_producers) == size
    restart_leader(site)


def segments(site: Site, size: int) -> None:
    leader = create_log(site, TOPIC, ROLLING)
    client = site.client(leader)
    # After one abort, each read_committed fetch has to look for others.
    transactions = site.client(coordinator(site, TRANSACTION))
    abort_once(transactions, client, [init_producer(transactions, "producer")], 0)
    wait_for(lambda: client.fetch(TOPIC, 0).last_stable_offset == 2, "the marker")
    times = [int(1000 * time.time()) + 2 * number * SEGMENT_MS for number in range(1, size)]
    with site.measure("roll"):
        for timestamp in times:
            produce_all(client, [batch(b"value", timestamp=timestamp)])
    assert len(list(site.brokers[leader].partition_directory(TOPIC).glob("*.log"))) == size
    with site.measure("fetch each"):
        requests = (fetch_request({KEY: offset}, isolation_level=READ_COMMITTED) for offset in range(size))
        for response in ask_all(client, requests, 12):
            check(response.responses[0].partitions)
    with site.measure("100 searches by time"):
        for response in ask_all(client, 100 * [list_offsets_request([KEY], times[-1])], 7):
            assert response.topics[0].partitions[0].offset == size
    with site.measure("describe log directories"):
        check(client.ask(DescribeLogDirsRequest(topics=None), 4).results)
    client = restart_leader(site)
    with site.measure("delete records"):
        check(client.ask(delete_records_request([KEY], size), 2).topics[0].partitions)


def aborts(site: Site, size: int) -> None:
    # Both sizes need the same placement, because a coordinator that also leads saves requests between brokers.
    coordinator_id = coordinator(site, TRANSACTION)
    transactions, leader = site.client(coordinator_id), site.client(create_log_away_from(site, TOPIC, coordinator_id))
    names = [f"producer-{number}" for number in range(TRANSACTIONAL_IDS)]
    identities = [init_producer(transactions, name) for name in names]
    with site.measure("abort"):
        for sequence in range(size // TRANSACTIONAL_IDS):
            abort_once(transactions, leader, identities, sequence)
        wait_for(lambda: leader.fetch(TOPIC, 0, partition_max_bytes=1).last_stable_offset == 2 * size, "all markers")
    with site.measure("fetch each with read_committed"):
        requests = (
            fetch_request({KEY: offset}, isolation_level=READ_COMMITTED, partition_max_bytes=1)
            for offset in range(0, 2 * size, 10)
        )
        for response in ask_all(leader, requests, 12):
            check(response.responses[0].partitions)
    restart_leader(site)


def init_producer(client: Client, name: str) -> tuple[str, int, int]:
    """Returns the name with the producer's id and epoch."""
    request = InitProducerIdRequest(transactional_id=name, transaction_timeout_ms=600_000)
    wait_for(lambda: client.ask(request, 1).error_code == 0, "a loaded coordinator")
    response = client.ask(request, 1)
    check([response])
    return name, response.producer_id, response.producer_epoch


def abort_once(transactions: Client, leader: Client, identities: list[tuple[str, int, int]], sequence: int) -> None:
    """Each producer writes one record in a transaction, and aborts it."""
    wanted = [AddPartitionsToTxnRequest.AddPartitionsToTxnTopic(name=TOPIC, partitions=[0])]
    additions = [
        AddPartitionsToTxnRequest(
            v3_and_below_transactional_id=name,
            v3_and_below_producer_id=producer_id,
            v3_and_below_producer_epoch=epoch,
            v3_and_below_topics=wanted,
        )
        for name, producer_id, epoch in identities
    ]

    def are_all_added() -> bool:
        """The coordinator refuses an addition until the previous transaction is complete."""
        additions[:] = [
            request
            for request, response in zip(additions, list(ask_all(transactions, additions, 3)), strict=True)
            if response.results_by_topic_v3_and_below[0].results_by_partition[0].partition_error_code
        ]
        return not additions

    wait_for(are_all_added, "new transactions")
    now_ms = int(1000 * time.time())
    for name, producer_id, epoch in identities:
        records = producer_batch(
            [(now_ms, None, b"value")],
            producer_id=producer_id,
            producer_epoch=epoch,
            base_sequence=sequence,
            is_transactional=True,
        )
        leader.send(produce_request({KEY: records}, transactional_id=name), 9)
    for _ in identities:
        check(leader.receive().responses[0].partition_responses)
    ends = (
        EndTxnRequest(transactional_id=name, producer_id=producer_id, producer_epoch=epoch, committed=False)
        for name, producer_id, epoch in identities
    )
    check(ask_all(transactions, ends, 3))


SCENARIOS = {
    "producers": Scenario(producers, 10_000),
    "segments": Scenario(segments, 300),
    "aborts": Scenario(aborts, 2000),
}
