"""The places of topics, partitions and other items in requests, and of their error codes in responses.

A layout is a way through nested lists. An API whose lists differ between versions has several, and the lists of other
versions are empty. APIs without a layout have one error code for the whole response.
"""

from collections.abc import Mapping
from typing import NamedTuple

from kstore.protocol import api_keys as api

TOPIC, PARTITION, OTHER = "topic", "partition", "other"
# In place of a field name: the element of the list is a string or a number, and no struct.
BARE = ""


class Level(NamedTuple):
    kind: str
    request_list: str
    response_list: str
    # Field of the request's element -> field of the response's. The first has the topic's name or the partition.
    keys: Mapping[str, str]


Layout = tuple[Level, ...]


def topics(request: str = "topics", response: str = "topics", key: str = "name", *, has_id: bool = False) -> Level:
    return Level(TOPIC, request, response, {key: key or "name"} | ({"topic_id": "topic_id"} if has_id else {}))


def partitions(
    request: str = "partitions", response: str = "partitions", key: str = "partition_index", to: str = "partition_index"
) -> Level:
    return Level(PARTITION, request, response, {key: to})


def others(request: str, response: str, *keys: str) -> Level:
    return Level(OTHER, request, response, {key: key for key in keys})


def names(request: str, response: str, to: str) -> Level:
    return Level(OTHER, request, response, {BARE: to})


INDEXES = partitions("partition_indexes", key=BARE)
FETCHED_GROUPS = others("groups", "groups", "group_id")
ALTERED_RESOURCES = others("resources", "responses", "resource_type", "resource_name")

LAYOUTS: dict[int, list[Layout]] = {
    api.PRODUCE: [
        (topics("topic_data", "responses"), partitions("partition_data", "partition_responses", "index", "index"))
    ],
    api.FETCH: [(topics(response="responses", key="topic", has_id=True), partitions(key="partition"))],
    api.LIST_OFFSETS: [(topics(), partitions())],
    api.METADATA: [(topics(has_id=True),)],
    api.OFFSET_COMMIT: [(topics(has_id=True), partitions())],
    api.OFFSET_FETCH: [(topics(), INDEXES), (FETCHED_GROUPS, topics(has_id=True), INDEXES)],
    api.FIND_COORDINATOR: [(names("coordinator_keys", "coordinators", "key"),)],
    api.DESCRIBE_GROUPS: [(names("groups", "groups", "group_id"),)],
    api.CREATE_TOPICS: [(topics(),)],
    api.DELETE_TOPICS: [(topics("topic_names", "responses", BARE),), (topics(response="responses", has_id=True),)],
    api.DELETE_RECORDS: [(topics(), partitions())],
    api.OFFSET_FOR_LEADER_EPOCH: [(topics(key="topic"), partitions(key="partition", to="partition"))],
    api.ADD_PARTITIONS_TO_TXN: [
        (
            topics("v3_and_below_topics", "results_by_topic_v3_and_below"),
            partitions(response="results_by_partition", key=BARE),
        )
    ],
    api.WRITE_TXN_MARKERS: [(others("markers", "markers", "producer_id"), topics(), INDEXES)],
    api.TXN_OFFSET_COMMIT: [(topics(), partitions())],
    api.CREATE_ACLS: [(others("creations", "results"),)],
    api.DELETE_ACLS: [(others("filters", "filter_results"),)],
    api.DESCRIBE_CONFIGS: [(ALTERED_RESOURCES._replace(response_list="results"),)],
    api.ALTER_CONFIGS: [(ALTERED_RESOURCES,)],
    api.CREATE_PARTITIONS: [(topics(response="results"),)],
    api.DELETE_GROUPS: [(names("groups_names", "results", "group_id"),)],
    api.ELECT_LEADERS: [
        (
            topics("topic_partitions", "replica_election_results", "topic"),
            partitions("partitions", "partition_result", BARE, "partition_id"),
        )
    ],
    api.INCREMENTAL_ALTER_CONFIGS: [(ALTERED_RESOURCES,)],
    api.ALTER_PARTITION_REASSIGNMENTS: [(topics(response="responses"), partitions())],
    api.OFFSET_DELETE: [(topics(), partitions())],
    api.ALTER_USER_SCRAM_CREDENTIALS: [
        (Level(OTHER, each, "results", {"name": "user"}),) for each in ("deletions", "upsertions")
    ],
    api.DESCRIBE_PRODUCERS: [(topics(), INDEXES)],
    api.DESCRIBE_TRANSACTIONS: [(names("transactional_ids", "transaction_states", "transactional_id"),)],
    api.CONSUMER_GROUP_DESCRIBE: [(names("group_ids", "groups", "group_id"),)],
    api.DESCRIBE_TOPIC_PARTITIONS: [(topics(),)],
}

# Their responses do not mirror their requests, and have no error code for the whole.
WITHOUT_ERRORS = frozenset((api.ALTER_REPLICA_LOG_DIRS, api.ALTER_CLIENT_QUOTAS))


def has_level(api_key: int, kind: str) -> bool:
    return any(level.kind == kind for layout in LAYOUTS.get(api_key, ()) for level in layout)
