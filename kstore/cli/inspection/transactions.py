"""Open transactions that hold back consumers with read_committed."""

from collections.abc import Mapping

from kstore.cli.clients.survey import Survey
from kstore.cli.inspection.offsets import offsets_at
from kstore.cli.terminal.places import Bounds, ByTopic, Key
from kstore.model import LATEST_TIMESTAMP, READ_COMMITTED, JsonObject
from kstore.protocol.messages.describe_producers import DescribeProducersRequest
from kstore.protocol.messages.describe_transactions import DescribeTransactionsRequest
from kstore.protocol.messages.list_transactions import ListTransactionsRequest

VERSIONS = range(1)


def read_open_transactions(survey: Survey, bounds: Mapping[Key, Bounds]) -> list[JsonObject]:
    """One row for each partition whose last stable offset is below its end, with the oldest transaction there.

    The transactional id is None if no coordinator tells it: the transaction may hang, or a right may be missing.
    """
    stable = offsets_at(survey, bounds, LATEST_TIMESTAMP, READ_COMMITTED)
    held = {key: offset for key, offset in stable.items() if offset < bounds[key].end_offset}
    producers = _oldest_producers(survey, held)
    known = _transactions(survey, sorted(set(producers.values()))) if producers else {}
    return [
        {
            "topic": key[0],
            "partition": key[1],
            "first_offset": offset,
            "held_back": bounds[key].end_offset - offset,
            "producer_id": producers.get(key),
            **known.get(producers.get(key, -1), {"transactional_id": None, "started_ms": None}),
        }
        for key, offset in sorted(held.items())
    ]


def _oldest_producers(survey: Survey, held: Mapping[Key, int]) -> dict[Key, int]:
    def request_for(topics: ByTopic) -> DescribeProducersRequest:
        kind = DescribeProducersRequest
        return kind(topics=[kind.TopicRequest(name=name, partition_indexes=each) for name, each in topics.items()])

    return {
        (topic.name, partition.partition_index): each.producer_id
        for response in survey.ask_leaders(held, request_for, VERSIONS)
        for topic in response.topics
        for partition in topic.partitions
        for each in partition.active_producers
        if each.current_txn_start_offset == held[topic.name, partition.partition_index]
    }


def _transactions(survey: Survey, producer_ids: list[int]) -> dict[int, JsonObject]:
    listed = survey.ask_all(ListTransactionsRequest(producer_id_filters=producer_ids), VERSIONS)
    requests = {
        broker: DescribeTransactionsRequest(
            transactional_ids=[each.transactional_id for each in one.transaction_states]
        )
        for broker, one in listed.items()
        if one.transaction_states
    }
    return {
        each.producer_id: {
            "transactional_id": each.transactional_id,
            "started_ms": each.transaction_start_time_ms if each.transaction_start_time_ms >= 0 else None,
        }
        for response in survey.ask_each(requests, VERSIONS).values()
        for each in response.transaction_states
        if not each.error_code
    }
