"""Paths of a Kafka cluster's znodes and the JSON in them, in the format of Kafka 3.9 (ZkData.scala).

Data that cannot be parsed raises CorruptMetadataError with the znode's path. It is never guessed or overwritten.
"""

import json
from collections.abc import Iterable, Mapping, Sequence
from typing import NamedTuple

from kstore.cluster.image import PROTOCOL_IDS, BrokerEndpoint, BrokerImage, PartitionImage
from kstore.cluster.topic_names import validate_topic_name
from kstore.cluster.zk.security import is_sensitive
from kstore.errors import CorruptMetadataError, InvalidTopicError
from kstore.model import LONG_MAX, NO_LEADER, JsonObject, TopicPartition, uuid_from_text, uuid_to_text

BROKER_IDS = "/brokers/ids"
TOPICS = "/brokers/topics"
CONTROLLER = "/controller"
CONTROLLER_EPOCH = "/controller_epoch"
CLUSTER_ID = "/cluster/id"
CONFIG_CHANGES = "/config/changes"
CONFIG_TOPICS = "/config/topics"
CONFIG_BROKERS = "/config/brokers"
CONFIG_GROUPS = "/config/groups"  # only kstore has it, from the first configuration of a group on
DELETE_TOPICS = "/admin/delete_topics"
REASSIGN_PARTITIONS = "/admin/reassign_partitions"
PREFERRED_ELECTION = "/admin/preferred_replica_election"
ISR_CHANGES = "/isr_change_notification"
LOG_DIR_EVENTS = "/log_dir_event_notification"
LOG_DIR_EVENT_PREFIX = f"{LOG_DIR_EVENTS}/log_dir_event_"
LOG_DIR_FAILURE = 1
PRODUCER_IDS = "/latest_producer_id_block"
BROKER_SEQUENCE_ID = "/brokers/seqid"
CHANGE_PREFIX = "/config/changes/config_change_"
# Only kstore has these: the queue of the brokers that leave ISRs because of a full disk.
HANDOVER = "/kstore_handover_"
# Only kstore has this: the id of the broker that has left the cluster because of a hung disk.
STALLED = "/kstore_stalled"
# Only kstore has these: a child for each broker, with the stamp of its log directories (kstore/log/dirs/stamp.py).
STAMPS = "/kstore_stamps"
# Only kstore has this: `kstore cluster join` has begun to write the cluster, which has no id yet.
JOINING = "/kstore_joining"

# Each broker creates the missing ones of these (ZkData.PersistentZkPaths).
PERSISTENT = (
    "/consumers",
    BROKER_IDS,
    TOPICS,
    CONFIG_CHANGES,
    DELETE_TOPICS,
    BROKER_SEQUENCE_ID,
    ISR_CHANGES,
    PRODUCER_IDS,
    LOG_DIR_EVENTS,
    CONFIG_TOPICS,
    "/config/clients",
    "/config/users",
    CONFIG_BROKERS,
    "/config/ips",
)

PLAINTEXT = "PLAINTEXT"
# Fields that only kstore writes.
INCARNATION = "kstore_incarnation"
ISR_INCARNATIONS = "kstore_isr_incarnations"
FORMER_ISR = "kstore_former_isr"
LOCK_IDS = "kstore_locks"

INT32_MAX = 2**31 - 1
MAX_PORT = 2**16 - 1
# The producer ids must not run out: there is room for one more block behind the last one.
MAX_PRODUCER_ID_BLOCK = 1 << 20


def broker(broker_id: int) -> str:
    return f"{BROKER_IDS}/{broker_id}"


def topic(name: str) -> str:
    return f"{TOPICS}/{name}"


def partitions(name: str) -> str:
    return f"{TOPICS}/{name}/partitions"


def partition(name: str, index: int) -> str:
    return f"{TOPICS}/{name}/partitions/{index}"


def state(name: str, index: int) -> str:
    return f"{partition(name, index)}/state"


def topic_config(name: str) -> str:
    return f"{CONFIG_TOPICS}/{name}"


def deletion(name: str) -> str:
    return f"{DELETE_TOPICS}/{name}"


def parse(path: str, data: bytes) -> JsonObject:
    """The JSON object in a znode. Raises CorruptMetadataError."""
    try:
        found = json.loads(data)
    except (ValueError, RecursionError) as error:
        raise CorruptMetadataError(f"znode {path} holds {_shown(path, data)}, which is not JSON: {error}") from None
    if not isinstance(found, dict):
        raise CorruptMetadataError(f"znode {path} holds {_shown(path, data)}, which is not a JSON object")
    return found


def _shown(path: str, data: bytes) -> str:
    return "(hidden)" if is_sensitive(path) else repr(data[:64])


def _number(value: object, low: int = 0, high: int = INT32_MAX) -> int:
    """Checks that a number fits into its field in requests and znodes. Raises ValueError."""
    if type(value) is not int or not low <= value <= high:
        raise ValueError(f"{value!r} is not a number from {low} to {high}")
    return value


def checked_text(value: object) -> str:
    """Checks that a string can be encoded for requests. Raises TypeError, ValueError."""
    if not isinstance(value, str):
        raise TypeError(f"{value!r} is not a string")
    value.encode()  # JSON allows a lone surrogate, which UTF-8 cannot encode
    return value


def _broker_ids(found: Iterable[object], *, low: int = 0) -> tuple[int, ...]:
    """Validates a list of broker ids. Raises ValueError, TypeError."""
    return tuple(_number(each, low) for each in found)


def _dump(value: JsonObject) -> bytes:
    return json.dumps(value, separators=(",", ":")).encode()


# --- brokers ---


def broker_json(
    endpoints: Sequence[BrokerEndpoint],
    *,
    rack: str | None,
    incarnation: str = "",
    lock_ids: Sequence[str] = (),
    now_ms: int,
) -> bytes:
    """A broker's registration, version 5. `host` and `port` belong to the first PLAINTEXT listener. Only kstore writes
    the incarnation (kstore/log/dirs/incarnation.py) and the ids of its locks; Kafka ignores unknown fields."""
    plain = next((endpoint for endpoint in endpoints if endpoint.protocol == PLAINTEXT), None)
    found: JsonObject = {
        "features": {},
        "listener_security_protocol_map": {endpoint.listener: endpoint.protocol for endpoint in endpoints},
        "endpoints": [str(endpoint) for endpoint in endpoints],
        "jmx_port": -1,
        "port": plain.port if plain else -1,
        "host": plain.host if plain else None,
        "version": 5,
        "timestamp": str(now_ms),
    }
    if rack is not None:
        found["rack"] = rack
    if incarnation:
        found[INCARNATION] = incarnation
    if lock_ids:
        found[LOCK_IDS] = list(lock_ids)
    return _dump(found)


def is_predecessor(data: bytes, lock_ids: Sequence[str], incarnation: str) -> bool:
    """True if a registration was written by a process that held one of these locks, and had the same records."""
    try:
        found = parse(BROKER_IDS, data)
    except CorruptMetadataError:
        return False
    held = found.get(LOCK_IDS)
    return found.get(INCARNATION) == incarnation and isinstance(held, list) and any(each in held for each in lock_ids)


def parse_broker(broker_id: int, data: bytes, *, epoch: int) -> BrokerImage:
    """Parses a broker's registration.

    Raises CorruptMetadataError, also for registrations of versions 0 and 1, which have no listeners.
    """
    path = broker(broker_id)
    found = parse(path, data)
    try:
        if found["version"] < 2:
            raise ValueError(f"version {found['version']} is not known")
        protocols = found.get("listener_security_protocol_map") or {}
        endpoints = tuple(_endpoint(checked_text(each), protocols) for each in found["endpoints"])
        rack = None if found.get("rack") is None else checked_text(found["rack"])
        return BrokerImage(_number(broker_id), endpoints, rack, epoch, _incarnation(found.get(INCARNATION)))
    except (KeyError, TypeError, ValueError, AttributeError) as error:
        raise CorruptMetadataError(f"znode {path} is not a valid broker registration: {error!r}") from None


def _endpoint(text: str, protocols: Mapping[str, str]) -> BrokerEndpoint:
    """Parses an endpoint of a registration.

    Raises ValueError, also for a security protocol without an id, because requests between brokers have the id.
    """
    listener, _, address = text.partition("://")
    host, _, port = address.rpartition(":")
    if not (port.isascii() and port.isdecimal()):
        raise ValueError(f"{text!r} has no port")
    protocol = protocols.get(listener, listener)
    if protocol not in PROTOCOL_IDS:
        raise ValueError(f"security protocol {protocol!r} is not known")
    return BrokerEndpoint(listener, host.strip("[]"), _number(int(port), 1, MAX_PORT), protocol)


# --- the controller ---


class ControllerEpoch(NamedTuple):
    epoch: int
    version: int  # of the znode; every write of the controller checks it


def controller_json(broker_id: int, now_ms: int) -> bytes:
    return _dump({"version": 2, "brokerid": broker_id, "timestamp": str(now_ms), "kraftControllerEpoch": -1})


def parse_controller(data: bytes) -> int:
    """The controller's broker id. Raises CorruptMetadataError."""
    found = parse(CONTROLLER, data)
    try:
        broker_id = _number(found.get("brokerid"))
        kraft_epoch = _number(found.get("kraftControllerEpoch", -1), -1)
    except ValueError as error:
        raise CorruptMetadataError(f"znode {CONTROLLER} names no broker: {error}") from None
    if kraft_epoch > 0:
        raise CorruptMetadataError(f"znode {CONTROLLER} belongs to a KRaft controller: the cluster is being migrated")
    return broker_id


def parse_controller_epoch(data: bytes, version: int) -> ControllerEpoch:
    try:
        # Refuse INT32_MAX, because the next controller epoch has to fit into an int32 too.
        return ControllerEpoch(_number(int(data), high=INT32_MAX - 1), version)
    except ValueError:
        raise CorruptMetadataError(f"znode {CONTROLLER_EPOCH} holds {data[:64]!r}, not a number") from None


# --- the cluster ---


def cluster_id_json(cluster_id: str) -> bytes:
    return _dump({"version": "1", "id": cluster_id})


def parse_cluster_id(data: bytes) -> str:
    found = parse(CLUSTER_ID, data).get("id")
    if not isinstance(found, str):
        raise CorruptMetadataError(f"znode {CLUSTER_ID} holds no id: {data[:64]!r}")
    return found


def producer_ids_json(broker_id: int, start: int, end: int) -> bytes:
    """Encodes a block of producer ids. `end` is the last id of the block."""
    return _dump({"version": 1, "broker": broker_id, "block_start": str(start), "block_end": str(end)})


def parse_producer_ids_end(data: bytes) -> int:
    try:
        return _number(int(parse(PRODUCER_IDS, data)["block_end"]), high=LONG_MAX - MAX_PRODUCER_ID_BLOCK)
    except KeyError, TypeError, ValueError, OverflowError:
        raise CorruptMetadataError(f"znode {PRODUCER_IDS} holds no block: {data[:64]!r}") from None


# --- topics ---


class TopicAssignment(NamedTuple):
    """The content of a topic's znode. `partitions`, `adding` and `removing` map partitions to replicas."""

    topic_id: bytes | None
    partitions: Mapping[int, tuple[int, ...]]
    adding: Mapping[int, tuple[int, ...]] = {}
    removing: Mapping[int, tuple[int, ...]] = {}


def topic_json(assignment: TopicAssignment) -> bytes:
    found: JsonObject = {
        "removing_replicas": {str(index): list(members) for index, members in assignment.removing.items()},
        "partitions": {str(index): list(members) for index, members in assignment.partitions.items()},
        "adding_replicas": {str(index): list(members) for index, members in assignment.adding.items()},
        "version": 3,
    }
    if assignment.topic_id is not None:
        found = {"topic_id": uuid_to_text(assignment.topic_id), **found}
    return _dump(found)


def parse_topic(name: str, data: bytes) -> TopicAssignment:
    """Parses a topic's znode.

    Raises CorruptMetadataError, also for an invalid topic name, because the name becomes part of directory names.
    """
    found = parse(topic(name), data)
    try:
        validate_topic_name(name)
        topic_id = found.get("topic_id")
        return TopicAssignment(
            None if topic_id is None else uuid_from_text(topic_id),
            _replicas(found["partitions"], minimum=1),
            _replicas(found.get("adding_replicas") or {}, minimum=0),
            _replicas(found.get("removing_replicas") or {}, minimum=0),
        )
    except (KeyError, TypeError, ValueError, AttributeError, InvalidTopicError) as error:
        raise CorruptMetadataError(f"znode {topic(name)} is not a valid topic assignment: {error!r}") from None


def _replicas(found: Mapping[str, Sequence[int]], *, minimum: int) -> dict[int, tuple[int, ...]]:
    """Partition -> replicas. Raises ValueError if there are fewer than `minimum` partitions, if a partition has fewer
    than `minimum` replicas or if it has a replica twice. Raises TypeError."""
    replicas = {_number(int(index)): _broker_ids(found[index]) for index in sorted(found, key=int)}
    if len(replicas) < minimum:
        raise ValueError("the topic has no partitions")
    odd = [index for index, members in replicas.items() if len(members) < minimum or len(set(members)) < len(members)]
    if odd:
        raise ValueError(f"partitions {odd} have no replicas or duplicate replicas")
    return replicas


def state_json(partition: PartitionImage) -> bytes:
    """A partition's state, version 1. A Kafka controller drops the incarnations and the former ISR members when it
    writes the state, so they are unknown afterwards."""
    found: JsonObject = {
        "controller_epoch": partition.controller_epoch,
        "leader": partition.leader,
        "version": 1,
        "leader_epoch": partition.leader_epoch,
        "isr": list(partition.isr),
    }
    if partition.leader_recovery_state:
        found["leader_recovery_state"] = partition.leader_recovery_state
    if partition.incarnations:
        found[ISR_INCARNATIONS] = {str(replica): partition.incarnations[replica] for replica in partition.incarnations}
    if partition.former_isr:
        found[FORMER_ISR] = {str(replica): epoch for replica, epoch in partition.former_isr.items()}
    return _dump(found)


def parse_state(path: str, data: bytes, *, version: int, replicas: tuple[int, ...]) -> PartitionImage:
    """Parses a partition's state. The znode's version is the partition's epoch. Raises CorruptMetadataError."""
    found = parse(path, data)
    try:
        return PartitionImage(
            replicas=replicas,
            isr=_broker_ids(found["isr"]),
            leader=_number(found["leader"], NO_LEADER),
            # Refuse INT32_MAX, because the next leader epoch has to fit into an int32 too.
            leader_epoch=_number(found["leader_epoch"], high=INT32_MAX - 1),
            partition_epoch=version,
            leader_recovery_state=_number(found.get("leader_recovery_state") or 0, high=1),
            controller_epoch=_number(found["controller_epoch"], -1),
            incarnations=_incarnations(found.get(ISR_INCARNATIONS)),
            former_isr=_former_isr(found.get(FORMER_ISR)),
        )
    except (KeyError, TypeError, ValueError) as error:
        raise CorruptMetadataError(f"znode {path} is not a valid partition state: {error!r}") from None


def _incarnations(found: object) -> dict[int, str]:
    """The incarnations that can be read. Others count as unknown and are no error, because Kafka's controllers ignore
    the field too."""
    if not isinstance(found, dict):
        return {}
    return {int(id): name for id, name in found.items() if id.isdecimal() and _incarnation(name)}


def _former_isr(found: object) -> dict[int, int]:
    """The order of the former members counts only as a whole, so one unreadable entry makes all of them unknown."""
    if not isinstance(found, dict) or not all(id.isdecimal() and type(epoch) is int for id, epoch in found.items()):
        return {}
    return {int(id): epoch for id, epoch in found.items()}


def _incarnation(found: object) -> str:
    return found if isinstance(found, str) else ""


# --- requests and notifications for the controller ---


def parse_partitions(path: str, data: bytes) -> list[TopicPartition]:
    """The partitions in /admin/preferred_replica_election or in an ISR change notification. Raises
    CorruptMetadataError."""
    try:
        return [_key(each) for each in parse(path, data)["partitions"]]
    except (KeyError, TypeError, ValueError) as error:
        raise CorruptMetadataError(f"znode {path} names no partitions: {error!r}") from None


def _key(found: JsonObject) -> TopicPartition:
    """The partition that a JSON object names. Raises KeyError, TypeError, ValueError."""
    return TopicPartition(str(found["topic"]), _number(found["partition"]))


def reassignment_json(targets: Mapping[TopicPartition, Sequence[int]]) -> bytes:
    found = [{"topic": key.topic, "partition": key.partition, "replicas": list(to)} for key, to in targets.items()]
    return _dump({"version": 1, "partitions": found})


def parse_reassignment(data: bytes) -> dict[TopicPartition, tuple[int, ...]]:
    """Parses /admin/reassign_partitions into target replicas by partition. Raises CorruptMetadataError."""
    try:
        return {
            # Negative broker ids are parsed, because the controller refuses them with a reason and removes them from
            # the znode.
            _key(each): _broker_ids(each["replicas"], low=-INT32_MAX)
            for each in parse(REASSIGN_PARTITIONS, data)["partitions"]
        }
    except (KeyError, TypeError, ValueError) as error:
        raise CorruptMetadataError(f"znode {REASSIGN_PARTITIONS} is not a valid reassignment: {error!r}") from None


def parse_log_dir_event(path: str, data: bytes) -> int:
    """The broker whose log directory failed. Raises CorruptMetadataError."""
    try:
        return _number(parse(path, data).get("broker"))
    except ValueError as error:
        raise CorruptMetadataError(f"znode {path} names no broker: {error}") from None


# --- configurations ---


def config_json(configs: Mapping[str, str]) -> bytes:
    return _dump({"version": 1, "config": dict(configs)})


def parse_config(path: str, data: bytes) -> dict[str, str]:
    """Parses the configuration in a znode. Raises CorruptMetadataError."""
    found = parse(path, data).get("config")
    if not isinstance(found, dict):
        raise CorruptMetadataError(f"znode {path} holds no configuration: {_shown(path, data)}")
    return {str(key): str(value) for key, value in found.items()}


def config_change_json(entity_path: str) -> bytes:
    """Encodes the notification of a configuration change. `entity_path` is, for example, `topics/orders`."""
    return _dump({"version": 2, "entity_path": entity_path})


def parse_config_change(path: str, data: bytes) -> str:
    found = parse(path, data).get("entity_path")
    if not isinstance(found, str):
        raise CorruptMetadataError(f"znode {path} names no entity: {data[:64]!r}")
    return found


def log_dir_event_json(broker_id: int) -> bytes:
    """Tells the controller that a log directory has failed (ZkData.LogDirEventNotificationSequenceZNode).

    The controller sends that broker a LeaderAndIsr request for all its partitions. The broker responds with
    KAFKA_STORAGE_ERROR for those in the failed directory.
    """
    return json.dumps({"version": 1, "broker": broker_id, "event": LOG_DIR_FAILURE}, separators=(",", ":")).encode()
