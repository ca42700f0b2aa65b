"""The places of topics, partitions and other items in requests, and of their error codes in responses.

A layout is a way through nested lists. An API whose lists differ between versions has several, and the lists of other
versions are empty. APIs without a layout have one error code for the whole response.
"""

from collections.abc import Mapping
from typing import NamedTuple

from kstore.protocol.api_keys import Api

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
SHARE_STATES = (others("topics", "results", "topic_id"), others("partitions", "partitions", "partition"))

LAYOUTS: dict[int, list[Layout]] = {
    Api.PRODUCE: [
        (
            topics("topic_data", "responses", has_id=True),
            partitions("partition_data", "partition_responses", "index", "index"),
        )
    ],
    Api.FETCH: [(topics(response="responses", key="topic", has_id=True), partitions(key="partition"))],
    Api.LIST_OFFSETS: [(topics(), partitions())],
    Api.METADATA: [(topics(has_id=True),)],
    Api.OFFSET_COMMIT: [(topics(has_id=True), partitions())],
    Api.OFFSET_FETCH: [(topics(), INDEXES), (FETCHED_GROUPS, topics(has_id=True), INDEXES)],
    Api.FIND_COORDINATOR: [(names("coordinator_keys", "coordinators", "key"),)],
    Api.DESCRIBE_GROUPS: [(names("groups", "groups", "group_id"),)],
    Api.CREATE_TOPICS: [(topics(),)],
    Api.DELETE_TOPICS: [(topics("topic_names", "responses", BARE),), (topics(response="responses", has_id=True),)],
    Api.DELETE_RECORDS: [(topics(), partitions())],
    Api.OFFSET_FOR_LEADER_EPOCH: [(topics(key="topic"), partitions(key="partition", to="partition"))],
    Api.ADD_PARTITIONS_TO_TXN: [
        (
            topics("v3_and_below_topics", "results_by_topic_v3_and_below"),
            partitions(response="results_by_partition", key=BARE),
        )
    ],
    Api.WRITE_TXN_MARKERS: [(others("markers", "markers", "producer_id"), topics(), INDEXES)],
    Api.TXN_OFFSET_COMMIT: [(topics(has_id=True), partitions())],
    Api.CREATE_ACLS: [(others("creations", "results"),)],
    Api.DELETE_ACLS: [(others("filters", "filter_results"),)],
    Api.DESCRIBE_CONFIGS: [(ALTERED_RESOURCES._replace(response_list="results"),)],
    Api.ALTER_CONFIGS: [(ALTERED_RESOURCES,)],
    Api.CREATE_PARTITIONS: [(topics(response="results"),)],
    Api.DELETE_GROUPS: [(names("groups_names", "results", "group_id"),)],
    Api.ELECT_LEADERS: [
        (
            topics("topic_partitions", "replica_election_results", "topic"),
            partitions("partitions", "partition_result", BARE, "partition_id"),
        )
    ],
    Api.INCREMENTAL_ALTER_CONFIGS: [(ALTERED_RESOURCES,)],
    Api.ALTER_PARTITION_REASSIGNMENTS: [(topics(response="responses"), partitions())],
    Api.OFFSET_DELETE: [(topics(), partitions())],
    Api.ALTER_USER_SCRAM_CREDENTIALS: [
        (Level(OTHER, each, "results", {"name": "user"}),) for each in ("deletions", "upsertions")
    ],
    Api.DESCRIBE_PRODUCERS: [(topics(), INDEXES)],
    Api.DESCRIBE_TRANSACTIONS: [(names("transactional_ids", "transaction_states", "transactional_id"),)],
    Api.CONSUMER_GROUP_DESCRIBE: [(names("group_ids", "groups", "group_id"),)],
    Api.DESCRIBE_TOPIC_PARTITIONS: [(topics(),)],
    Api.SHARE_GROUP_DESCRIBE: [(names("group_ids", "groups", "group_id"),)],
    Api.INITIALIZE_SHARE_GROUP_STATE: [SHARE_STATES],
    Api.READ_SHARE_GROUP_STATE: [SHARE_STATES],
    Api.WRITE_SHARE_GROUP_STATE: [SHARE_STATES],
    Api.DELETE_SHARE_GROUP_STATE: [SHARE_STATES],
    Api.READ_SHARE_GROUP_STATE_SUMMARY: [SHARE_STATES],
    Api.STREAMS_GROUP_DESCRIBE: [(names("group_ids", "groups", "group_id"),)],
    Api.DESCRIBE_SHARE_GROUP_OFFSETS: [(FETCHED_GROUPS,)],
}

# Their responses do not mirror their requests, and have no error code for the whole.
WITHOUT_ERRORS = frozenset((Api.ALTER_REPLICA_LOG_DIRS, Api.ALTER_CLIENT_QUOTAS))


def has_level(api_key: int, kind: str) -> bool:
    return any(level.kind == kind for layout in LAYOUTS.get(api_key, ()) for level in layout)
