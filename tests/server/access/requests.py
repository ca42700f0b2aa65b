"""Requests of every API that change nothing important if they are allowed, and the part of responses that ACLs decide.

The broker has the topics `orders` and `secret`, the group `readers` with offsets of both, and the transactional id
`copier` with an open transaction in both.
"""

from kstore._native.codec.wire import Struct
from kstore.protocol import messages
from kstore.protocol.api_keys import api_name
from kstore.protocol.schema import parse_table, within
from kstore.server.apis import APIS, CLUSTER_APIS
from tests.fix_broker import batch

API_KEYS = {api_name(key): key for key in APIS | CLUSTER_APIS}
# TOPIC_, GROUP_, CLUSTER_ and TRANSACTIONAL_ID_AUTHORIZATION_FAILED
DENIED = {29, 30, 31, 53}
TOPICS = ("orders", "secret")


def build(api, version, values):
    """A request from nested dictionaries. Fields that the version does not have are left out."""
    request_class = messages.schema(API_KEYS[api])[0]
    top, structs = parse_table(request_class.TABLE)

    def fill(struct_class, fields, given):
        present = [field for field in fields if field.name in given and within(version, field.versions)]
        return struct_class(**{field.name: convert(field, given[field.name]) for field in present})

    def convert(field, value):
        if not field.is_struct or value is None:
            return value
        if isinstance(value, list):
            return [convert(field, each) for each in value]
        return fill(getattr(request_class, field.type), structs[field.type], value)

    return fill(request_class, top, values)


def ask(client, api, version, **values):
    return client.ask(build(api, version, values), version)


def samples(topic_ids):
    """API -> the fields of its requests. `since` is the first version for which they make sense."""

    def topics(**fields):
        return [{"name": name, "topic": name, "topic_id": topic_ids[name], **fields} for name in TOPICS]

    def named(*names, **fields):
        return [{"name": name, **fields} for name in names]

    def produce(records, **fields):
        return {"acks": -1, "timeout_ms": 30_000, "topic_data": topics(partition_data=[{"records": records}]), **fields}

    member = {"group_id": "readers", "member_id": "unknown", "generation_id": 7, "generation_id_or_member_epoch": 7}
    producer = {"transactional_id": "copier", "producer_id": 987, "producer_epoch": 0}
    transactional = batch(b"v", producer_id=987, producer_epoch=0, base_sequence=0, is_transactional=True)
    fetch = {"topics": topics(partitions=[{"partition_max_bytes": 100}]), "min_bytes": 1, "max_wait_ms": 1}
    offsets = {"group_id": "readers", "topics": topics(partition_indexes=[0])}
    all_offsets = {"group_id": "readers", "topics": None}
    addition = {**producer, "topics": topics(partitions=[0])}
    resources = [
        {"resource_type": kind, "resource_name": name} for kind, name in ((2, "orders"), (2, "secret"), (4, ""))
    ]
    operations = {"include_cluster_authorized_operations": True, "include_topic_authorized_operations": True}
    acl_filter = {"resource_type_filter": 2, "resource_name_filter": "none", "operation": 1, "permission_type": 1}
    acl = {
        "resource_type": 2,
        "resource_name": "x",
        "principal": "User:x",
        "host": "*",
        "operation": 3,
        "permission_type": 3,
    }
    states = {"group_id": "readers", "topics": topics(partitions=[{"partition": 9}])}
    stale = {"broker_id": 77, "broker_epoch": 0, "controller_epoch": -1}
    return {
        "Produce": [produce(batch(b"v")), produce(transactional, transactional_id="copier")],
        "Fetch": [fetch, {**fetch, "replica_id": 77, "replica_state": {"replica_id": 77}}],
        "ListOffsets": [{"replica_id": -1, "topics": topics(partitions=[{"timestamp": -1}])}],
        "Metadata": [
            {"topics": named(*TOPICS), **operations},
            {"since": 1, "topics": None, **operations},
            {"since": 4, "topics": named("orders-new"), "allow_auto_topic_creation": False, **operations},
            {"topics": named("orders with an invalid name")},
            {"since": 12, "topics": topics(name=None), **operations},
        ],
        "OffsetCommit": [{**member, "topics": topics(partitions=[{}])}],
        "OffsetFetch": [{**offsets, "groups": [offsets]}, {"since": 2, **all_offsets, "groups": [all_offsets]}],
        "FindCoordinator": [
            {"key": "readers", "coordinator_keys": ["readers", "others"]},
            {"since": 1, "key_type": 1, "key": "copier", "coordinator_keys": ["copier", "other"]},
        ],
        "JoinGroup": [{**member, "protocol_type": "consumer"}],
        "Heartbeat": [member],
        "LeaveGroup": [{**member, "members": [member]}],
        "SyncGroup": [{**member, "protocol_type": "consumer", "protocol_name": "range"}],
        "DescribeGroups": [{"groups": ["readers"], "include_authorized_operations": True}],
        "ConsumerGroupHeartbeat": [{**member, "member_epoch": 7}],
        "ConsumerGroupDescribe": [{"group_ids": ["readers"]}],
        "ListGroups": [{}],
        "CreateTopics": [
            {
                "since": 1,
                "topics": named("orders-new", num_partitions=1, replication_factor=1),
                "validate_only": True,
                "timeout_ms": 30_000,
            },
            {"topics": named(*TOPICS, num_partitions=1, replication_factor=1), "timeout_ms": 30_000},
        ],
        "DeleteTopics": [{"topic_names": ["orders-new"], "topics": named("orders-new"), "timeout_ms": 30_000}],
        "DeleteRecords": [{"topics": topics(partitions=[{}])}],
        "InitProducerId": [{"transactional_id": None}, {"transactional_id": "copier", "transaction_timeout_ms": -5}],
        "OffsetForLeaderEpoch": [{"topics": topics(partitions=[{}])}],
        "AddPartitionsToTxn": [
            {"transactions": [addition], **{f"v3_and_below_{name}": value for name, value in addition.items()}}
        ],
        "AddOffsetsToTxn": [{**producer, **member}],
        "EndTxn": [producer],
        "WriteTxnMarkers": [{"markers": [{**producer, "topics": topics(partition_indexes=[9])}]}],
        "TxnOffsetCommit": [{**producer, **member, "topics": topics(partitions=[{}])}],
        "DescribeAcls": [acl_filter],
        "CreateAcls": [{"creations": [acl]}],
        "DeleteAcls": [{"filters": [acl_filter]}],
        "DescribeConfigs": [{"resources": [{**each, "configuration_keys": ["retention.ms"]} for each in resources]}],
        "AlterConfigs": [{"resources": resources, "validate_only": True}],
        "IncrementalAlterConfigs": [{"resources": resources, "validate_only": True}],
        "AlterReplicaLogDirs": [{"dirs": [{"path": "/unknown", "topics": topics(partitions=[0])}]}],
        "DescribeLogDirs": [{"topics": topics(partitions=[0])}],
        "CreatePartitions": [
            {"topics": topics(count=2, assignments=None), "validate_only": True, "timeout_ms": 30_000}
        ],
        "DeleteGroups": [{"groups_names": ["readers-new", "others"]}],
        "ElectLeaders": [{"topic_partitions": topics(partitions=[0])}],
        "AlterPartitionReassignments": [{"topics": topics(partitions=[{"replicas": None}])}],
        "ListPartitionReassignments": [{"topics": topics(partition_indexes=[0])}],
        "OffsetDelete": [{"group_id": "readers", "topics": topics(partitions=[{"partition_index": 9}])}],
        "DescribeClientQuotas": [{}],
        "AlterClientQuotas": [
            {"entries": [{"entity": [{"entity_type": "user", "entity_name": "x"}]}], "validate_only": True}
        ],
        "DescribeUserScramCredentials": [{"users": named("x")}],
        "AlterUserScramCredentials": [{"deletions": named("x", mechanism=1)}],
        "DescribeQuorum": [{"topics": [{"topic_name": "__cluster_metadata", "partitions": [{}]}]}],
        "UpdateFeatures": [{}],
        "DescribeCluster": [operations],
        "DescribeProducers": [{"topics": topics(partition_indexes=[0])}],
        "UnregisterBroker": [{"broker_id": 77}],
        "DescribeTransactions": [{"transactional_ids": ["copier"]}],
        "ListTransactions": [{}],
        "ListConfigResources": [{}],
        "DescribeTopicPartitions": [{"topics": named(*TOPICS, "orders-new")}, {}],
        "ShareGroupHeartbeat": [{**member, "member_epoch": 7, "subscribed_topic_names": list(TOPICS)}],
        "ShareGroupDescribe": [{"group_ids": ["readers"]}],
        "ShareFetch": [{**member, "share_session_epoch": 7}],
        "ShareAcknowledge": [{**member, "share_session_epoch": 7}],
        "DescribeShareGroupOffsets": [{"groups": [all_offsets]}],
        "AlterShareGroupOffsets": [member],
        "DeleteShareGroupOffsets": [member],
        **{f"{verb}ShareGroupState": [states] for verb in ("Initialize", "Read", "Write", "Delete")},
        "ReadShareGroupStateSummary": [states],
        "LeaderAndIsr": [stale],
        "StopReplica": [stale],
        "UpdateMetadata": [stale],
        "ControlledShutdown": [stale],
        "AlterPartition": [stale],
        "AllocateProducerIds": [stale],
    }


NAMES = ("name", "topic", "group_id", "transactional_id", "resource_name", "key")
# Their content depends on the broker or on time, and not on ACLs.
IGNORED = (
    "error_message",
    "throttle_time_ms",
    "nodes",
    "node_endpoints",
    "active_producers",
    "aborted_transactions",
    "configs",
)


def verdict(value, *, is_denied=False):
    """Returns all fields of the denied parts of a response, and the names and authorized operations of the rest."""
    if isinstance(value, list):
        return sorted((verdict(each, is_denied=is_denied) for each in value), key=repr)
    if not isinstance(value, Struct):
        return value
    fields = {name: getattr(value, name) for name in type(value).__slots__ if name not in IGNORED}
    is_denied = is_denied or any(name.endswith("error_code") and code in DENIED for name, code in fields.items())
    assert not (is_denied and any(getattr(value, name, None) for name in ("configs", "active_producers", "records")))
    if "topic_id" in fields:
        # Ids are random. Kafka without ZooKeeper also makes one for a topic that is only validated.
        fields["topic_id"] = any(fields["topic_id"]) and "num_partitions" not in fields
    return {
        name: verdict(field, is_denied=is_denied)
        for name, field in fields.items()
        if is_denied or name in NAMES or name.endswith("authorized_operations") or is_list_of_structs(field)
    }


def is_list_of_structs(value):
    return isinstance(value, list) and bool(value) and isinstance(value[0], Struct)


def error_codes(value):
    """All error codes in a response."""
    if isinstance(value, list):
        return {code for each in value for code in error_codes(each)}
    if not isinstance(value, Struct):
        return set()
    fields = {name: getattr(value, name) for name in type(value).__slots__}
    return {code for name, code in fields.items() if name.endswith("error_code")} | error_codes(list(fields.values()))
