"""The APIs that a broker serves, with their versions and handlers. `dispatch` calls the handlers."""

from collections.abc import Mapping
from typing import NamedTuple

from kstore.protocol.api_keys import Api


class Served(NamedTuple):
    handler: str  # a module below `kstore.server`
    lowest: int
    highest: int


type Apis = dict[int, Served]


def served_by(package: str, versions: Mapping[Api, tuple[int, int]]) -> Apis:
    """APIs with their lowest and highest versions. The handler of each is the module of its name in `package`."""
    return {api: Served(f"{package}.{api.name.lower()}", *each) for api, each in versions.items()}


def served_together(handler: str, versions: Mapping[Api, tuple[int, int]]) -> Apis:
    return {api: Served(handler, *each) for api, each in versions.items()}


SHARE_APIS = served_by(
    "handlers",
    {
        Api.SHARE_GROUP_HEARTBEAT: (1, 1),
        Api.SHARE_GROUP_DESCRIBE: (1, 1),
        Api.SHARE_FETCH: (1, 2),
        Api.SHARE_ACKNOWLEDGE: (1, 2),
        Api.DESCRIBE_SHARE_GROUP_OFFSETS: (0, 1),
        Api.ALTER_SHARE_GROUP_OFFSETS: (0, 0),
        Api.DELETE_SHARE_GROUP_OFFSETS: (0, 0),
    },
) | served_together(
    "handlers.share_group_state",
    {
        Api.INITIALIZE_SHARE_GROUP_STATE: (0, 0),
        Api.READ_SHARE_GROUP_STATE: (0, 0),
        Api.WRITE_SHARE_GROUP_STATE: (0, 1),
        Api.DELETE_SHARE_GROUP_STATE: (0, 0),
        Api.READ_SHARE_GROUP_STATE_SUMMARY: (0, 1),
    },
)

# These are listed and refused.
STREAMS_APIS = served_together(
    "handlers.streams_groups",
    {
        Api.STREAMS_GROUP_HEARTBEAT: (0, 1),
        Api.STREAMS_GROUP_DESCRIBE: (0, 1),
        Api.STREAMS_GROUP_TOPOLOGY_DESCRIPTION_UPDATE: (0, 0),
    },
)

# All APIs of a single broker.
APIS = served_by(
    "handlers",
    {
        Api.PRODUCE: (3, 13),
        Api.FETCH: (4, 18),
        Api.LIST_OFFSETS: (1, 11),
        Api.METADATA: (0, 13),
        Api.OFFSET_COMMIT: (0, 10),
        Api.OFFSET_FETCH: (0, 10),
        Api.FIND_COORDINATOR: (0, 6),
        Api.JOIN_GROUP: (0, 9),
        Api.HEARTBEAT: (0, 4),
        Api.LEAVE_GROUP: (0, 5),
        Api.SYNC_GROUP: (0, 5),
        Api.DESCRIBE_GROUPS: (0, 6),
        Api.LIST_GROUPS: (0, 5),
        Api.SASL_HANDSHAKE: (0, 1),
        Api.API_VERSIONS: (0, 5),
        Api.CREATE_TOPICS: (0, 7),
        Api.DELETE_TOPICS: (0, 6),
        Api.DELETE_RECORDS: (0, 2),
        Api.INIT_PRODUCER_ID: (0, 5),
        Api.OFFSET_FOR_LEADER_EPOCH: (0, 4),
        Api.ADD_PARTITIONS_TO_TXN: (0, 5),
        Api.ADD_OFFSETS_TO_TXN: (0, 4),
        Api.END_TXN: (0, 5),
        Api.WRITE_TXN_MARKERS: (0, 2),
        Api.TXN_OFFSET_COMMIT: (0, 6),
        Api.DESCRIBE_ACLS: (0, 3),
        Api.CREATE_ACLS: (0, 3),
        Api.DELETE_ACLS: (0, 3),
        Api.DESCRIBE_CONFIGS: (0, 4),
        Api.ALTER_CONFIGS: (0, 2),
        Api.ALTER_REPLICA_LOG_DIRS: (0, 2),
        Api.DESCRIBE_LOG_DIRS: (0, 5),
        Api.SASL_AUTHENTICATE: (0, 2),
        Api.CREATE_PARTITIONS: (0, 3),
        Api.CREATE_DELEGATION_TOKEN: (0, 3),
        Api.RENEW_DELEGATION_TOKEN: (0, 2),
        Api.EXPIRE_DELEGATION_TOKEN: (0, 2),
        Api.DESCRIBE_DELEGATION_TOKEN: (0, 3),
        Api.DELETE_GROUPS: (0, 3),
        Api.ELECT_LEADERS: (0, 2),
        Api.INCREMENTAL_ALTER_CONFIGS: (0, 1),
        Api.ALTER_PARTITION_REASSIGNMENTS: (0, 1),
        Api.LIST_PARTITION_REASSIGNMENTS: (0, 0),
        Api.OFFSET_DELETE: (0, 0),
        Api.DESCRIBE_CLIENT_QUOTAS: (0, 1),
        Api.ALTER_CLIENT_QUOTAS: (0, 1),
        Api.DESCRIBE_USER_SCRAM_CREDENTIALS: (0, 0),
        Api.ALTER_USER_SCRAM_CREDENTIALS: (0, 0),
        Api.DESCRIBE_CLUSTER: (0, 2),
        Api.DESCRIBE_PRODUCERS: (0, 0),
        Api.DESCRIBE_TRANSACTIONS: (0, 0),
        Api.LIST_TRANSACTIONS: (0, 2),
        Api.CONSUMER_GROUP_HEARTBEAT: (0, 1),
        Api.CONSUMER_GROUP_DESCRIBE: (0, 1),
        Api.LIST_CONFIG_RESOURCES: (0, 1),
        Api.DESCRIBE_TOPIC_PARTITIONS: (0, 0),
    },
) | served_by(
    "backends.standalone",
    {
        Api.DESCRIBE_QUORUM: (0, 2),
        Api.UPDATE_FEATURES: (0, 2),
        Api.UNREGISTER_BROKER: (0, 0),
    },
)
APIS |= SHARE_APIS | STREAMS_APIS

# The requests that a client sends only for their response.
QUESTIONS = frozenset(
    (Api.API_VERSIONS, Api.METADATA, Api.FIND_COORDINATOR, Api.OFFSET_FETCH, Api.OFFSET_FOR_LEADER_EPOCH)
) | {api for api in Api if api.name.startswith(("DESCRIBE_", "LIST_"))}

# Kafka has these in KRaft mode, but not with ZooKeeper.
KRAFT_APIS = frozenset((Api.DESCRIBE_QUORUM, Api.UNREGISTER_BROKER, Api.LIST_CONFIG_RESOURCES, *STREAMS_APIS))

# Requests between the brokers of a cluster with ZooKeeper.
CLUSTER_APIS = served_by(
    "backends.zookeeper.handlers",
    {
        Api.LEADER_AND_ISR: (7, 7),
        Api.STOP_REPLICA: (4, 4),
        Api.UPDATE_METADATA: (8, 8),
        Api.CONTROLLED_SHUTDOWN: (3, 3),
        Api.ALTER_PARTITION: (2, 3),
        Api.ALLOCATE_PRODUCER_IDS: (0, 0),
    },
)
