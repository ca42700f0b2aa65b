"""The topics, groups, transactions, ACLs, quotas and users that both brokers hold.

The rows log in as a user that is no super user, so the authorizer has its usual work.
"""

from collections.abc import Sequence

from benchmarks.apis.login import SCRAM
from benchmarks.apis.rows.members import CONSUMER, SESSION_SETTINGS, SHARE, ClassicGroup, Group, stable_members
from benchmarks.apis.scene import PARTITIONS_PER_TOPIC, Fields, Scene, Topics
from benchmarks.apis.stage import HOUR_MS, Stage
from benchmarks.apis.wire import Frame
from benchmarks.growth.requests import TRANSACTION
from kstore.cluster.access.records import acl_fields
from kstore.protocol.api_keys import Api
from kstore.security.scram_credential import HASHES, MIN_ITERATIONS
from kstore.server.config.authorizer_config import CLASS_KEY, STANDARD_AUTHORIZER
from tests.judge.features import set_transaction_version
from tests.judge.secured_listeners import USER, add_scram_user
from tests.server.access.scene import acl

STAGE = Stage(
    settings={
        **SESSION_SETTINGS,
        CLASS_KEY: STANDARD_AUTHORIZER,
        "super.users": "User:ANONYMOUS",
        "transaction.max.timeout.ms": str(HOUR_MS),
        "share.coordinator.state.topic.num.partitions": "50",
    },
    login_protocol="SASL_PLAINTEXT",
)
GRANTS = ("All Topic shop....", "All Group shop....", "All TransactionalId shop....", "All Cluster kafka-cluster")
MEMBERS_PER_CLASSIC_GROUP = 3
MEMBERS_OF_LARGE_GROUP = 100
# Clients cannot send a later AddPartitionsToTxn, which is for brokers.
ADD_PARTITIONS_OF_CLIENTS = 3
SCRAM_CODE = list(HASHES).index(SCRAM) + 1


def fill(scene: Scene) -> None:
    set_transaction_version(scene.broker.port, 2)
    add_access(scene)
    written_topics(scene, is_wide=True)
    add_groups(scene)
    add_transactions(scene)
    scene.must_log_in = True


# --- the names that rows use ---


def first_topics(scene: Scene, size: int, is_wide: bool) -> Topics:
    """So many whole topics for the wide form, and one partition for the small one. No row writes to them."""
    topics = scene.many_topics(size)
    return topics if is_wide else {next(iter(topics)): 1}


def written_topics(scene: Scene, is_wide: bool) -> Topics:
    """100 partitions or one, to which rows write."""
    topics = scene.create([f"shop.orders.{number}" for number in range(scene.scaled(10))], PARTITIONS_PER_TOPIC)
    return topics if is_wide else {next(iter(topics)): 1}


def some(names: Sequence[str], is_wide: bool) -> list[str]:
    return list(names if is_wide else names[:1])


def user_names(scene: Scene) -> list[str]:
    return [f"user-{number}" for number in range(scene.scaled(100))]


def transactional_ids(scene: Scene) -> list[str]:
    return [f"shop.writer.{number}" for number in range(scene.scaled(100))]


def consumer_group(scene: Scene, is_wide: bool) -> Group:
    """100 members with 1,000 partitions, or one member with one topic."""
    return Group(CONSUMER, f"shop.consumers.{'many' if is_wide else 'one'}", whole_topics(scene, 100, is_wide))


def share_group(scene: Scene, is_wide: bool) -> Group:
    """100 members with 100 partitions, or one member with one topic."""
    return Group(SHARE, f"shop.workers.{'many' if is_wide else 'one'}", whole_topics(scene, 10, is_wide))


def whole_topics(scene: Scene, size: int, is_wide: bool) -> Topics:
    return dict.fromkeys(first_topics(scene, size, is_wide), PARTITIONS_PER_TOPIC)


# --- the requests that make the state, and that rows send too ---


def acl_of(user: str, rule: str) -> Fields:
    return acl_fields(acl(user, rule), "resource_pattern_type")


def set_quotas(scene: Scene, users: Sequence[str], bytes_per_s: float) -> Frame:
    change = [{"key": "producer_byte_rate", "value": bytes_per_s}]
    entries = [{"entity": [{"entity_type": "user", "entity_name": user}], "ops": change} for user in users]
    return scene.frame(Api.ALTER_CLIENT_QUOTAS, entries=entries)


def set_passwords(scene: Scene, users: Sequence[str], salt: bytes) -> Frame:
    credential = {"mechanism": SCRAM_CODE, "iterations": MIN_ITERATIONS, "salt": salt, "salted_password": bytes(64)}
    return scene.frame(Api.ALTER_USER_SCRAM_CREDENTIALS, upsertions=[{"name": user, **credential} for user in users])


def add_partitions(scene: Scene, producer: Fields, topics: Topics) -> Frame:
    """`producer` has the transactional id, the producer id and the epoch."""
    fields = {f"v3_and_below_{name}": value for name, value in (producer | {"topics": scene.indexes(topics)}).items()}
    return scene.frame(Api.ADD_PARTITIONS_TO_TXN, ADD_PARTITIONS_OF_CLIENTS, **fields)


# --- the state ---


def add_access(scene: Scene) -> None:
    """Each topic has an ACL of another user. These users have quotas and passwords."""
    wire, users = scene.connect(), user_names(scene)
    rules = [acl_of(USER, rule) for rule in GRANTS]
    rules += [
        acl_of(users[number % len(users)], f"Read Topic {topic}") for number, topic in enumerate(scene.many_topics())
    ]
    wire.query(scene.frame(Api.CREATE_ACLS, creations=rules))
    wire.query(set_quotas(scene, users, 1e6))
    wire.query(set_passwords(scene, users, b"salt"))
    add_scram_user(wire)


def add_groups(scene: Scene) -> None:
    leader, *others = (scene.connect() for _ in range(MEMBERS_PER_CLASSIC_GROUP))
    for name, topics in scene.many_groups(100, scene.many_topics()).items():
        ClassicGroup(scene, name, topics, leader).add(others)
    for group_of in (consumer_group, share_group):
        stable_members(scene, group_of(scene, is_wide=False), 1)
        stable_members(scene, group_of(scene, is_wide=True), scene.scaled(MEMBERS_OF_LARGE_GROUP))


def add_transactions(scene: Scene) -> None:
    """The transactions stay open. They have no records, so they hold back no reader."""
    scene.start_coordinators(TRANSACTION)
    wire, topics = scene.connect(), whole_topics(scene, 1, is_wide=False)
    for name in transactional_ids(scene):
        producer = {"transactional_id": name, **scene.new_producer(wire, name, HOUR_MS)}
        wire.insist(add_partitions(scene, producer, topics))
