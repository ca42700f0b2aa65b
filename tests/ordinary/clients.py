"""Transactions, groups and moves as single requests, so that a seed decides their order."""

from kstore.errors.names import error_name
from tests.fix_broker import Client, batch, produce_request
from tests.server.access.requests import ask
from tests.server.shares.share_clients import wait

BROKER_RESOURCE, GROUP_TYPE, TRANSACTION_TYPE = 4, 0, 1


def until_accepted(send, error_of=lambda response: response.error_code):
    """A coordinator may still be loading, or ending the previous transaction."""
    responses = []
    try:
        wait(lambda: responses.append(send()) or not error_of(responses[-1]))
    except Exception as error:
        error.add_note(f"the last response was {responses[-1:]}")
        raise
    return responses[-1]


def find_coordinator(client, key, key_type):
    until_accepted(lambda: ask(client, "FindCoordinator", 3, key=key, key_type=key_type))


def commit(client, group, key, offset):
    """It sends no leader epoch, like many clients and all tools."""
    find_coordinator(client, group, GROUP_TYPE)
    topics = [{"name": key[0], "partitions": [{"partition_index": key[1], "committed_offset": offset}]}]
    until_accepted(
        lambda: ask(client, "OffsetCommit", 8, group_id=group, topics=topics),
        lambda response: response.topics[0].partitions[0].error_code,
    )


def committed(client, group, key):
    find_coordinator(client, group, GROUP_TYPE)
    topics = [{"name": key[0], "partition_indexes": [key[1]]}]
    response = until_accepted(lambda: ask(client, "OffsetFetch", 7, group_id=group, topics=topics))
    return response.topics[0].partitions[0].committed_offset


def end_offset(client, key):
    topics = [{"name": key[0], "partitions": [{"partition_index": key[1], "timestamp": -1}]}]
    return ask(client, "ListOffsets", 5, replica_id=-1, topics=topics).topics[0].partitions[0].offset


def move(client, key, directory):
    dirs = [{"path": str(directory), "topics": [{"name": key[0], "partitions": [key[1]]}]}]
    (result,) = ask(client, "AlterReplicaLogDirs", 2, dirs=dirs).results
    assert error_name(result.partitions[0].error_code) == "NONE"

    def has_arrived():
        topics = [{"topic": key[0], "partitions": [key[1]]}]
        results = ask(client, "DescribeLogDirs", 2, topics=topics).results
        places = [
            (each.log_dir, part.is_future_key) for each in results for it in each.topics for part in it.partitions
        ]
        return places == [(str(directory), False)]

    wait(has_arrived, "the move")


class Transaction:
    """A transaction in one partition."""

    def __init__(self, client: Client, name, key):
        self._client, self._key, self._sequence = client, key, 0
        find_coordinator(client, name, TRANSACTION_TYPE)
        found = until_accepted(
            lambda: ask(client, "InitProducerId", 2, transactional_id=name, transaction_timeout_ms=600_000)
        )
        self._producer = {"producer_id": found.producer_id, "producer_epoch": found.producer_epoch}
        self._ids = {"transactional_id": name, **self._producer}

    def write(self, key, *values, timestamp=1000):
        """Returns the offset of the first value."""
        topics = [{"name": self._key[0], "partitions": [self._key[1]]}]
        ids = {f"v3_and_below_{name}": value for name, value in self._ids.items()}
        until_accepted(
            lambda: ask(self._client, "AddPartitionsToTxn", 3, v3_and_below_topics=topics, **ids),
            lambda response: response.results_by_topic_v3_and_below[0].results_by_partition[0].partition_error_code,
        )
        options = {"base_sequence": self._sequence, "is_transactional": True, **self._producer}
        records = {self._key: batch(*values, key=key, timestamp=timestamp, **options)}
        request = produce_request(records, transactional_id=self._ids["transactional_id"])
        (response,) = self._client.ask(request, 9).responses[0].partition_responses
        assert error_name(response.error_code) == "NONE"
        self._sequence += len(values)
        return response.base_offset

    def end(self, *, commits=True):
        """Returns the offset of the marker."""
        offset = end_offset(self._client, self._key)
        until_accepted(lambda: ask(self._client, "EndTxn", 3, committed=commits, **self._ids))
        wait(lambda: end_offset(self._client, self._key) > offset, "the marker")
        return offset
