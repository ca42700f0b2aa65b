"""A broker with an authorizer for tests. The anonymous client is a super user, and others log in on a second port."""

from kstore.cluster.access.acl import Acl, Operation, Pattern, PatternType, Permission, ResourceType
from kstore.cluster.access.records import acl_fields
from kstore.server.config.authorizer_config import STANDARD_AUTHORIZER, ZOOKEEPER_AUTHORIZER
from tests.chaos.cluster import eventually
from tests.fix_broker import Client
from tests.server.access.requests import TOPICS, ask, error_codes


def acl(user, text):
    """`Read Topic orders`, with `!` before it to deny, `...` after a prefix, and a host as the fourth word."""
    operation, resource_type, name, host = [*text.lstrip("!").split(), "*"][:4]
    pattern_type = PatternType.PREFIXED if name.endswith("...") else PatternType.LITERAL
    pattern = Pattern(ResourceType.named(resource_type), name.removesuffix("..."), pattern_type)
    permission = Permission.DENY if text.startswith("!") else Permission.ALLOW
    return Acl(pattern, f"User:{user}", host, Operation.named(operation), permission)


def settings(admin_port, login_port, users, *, in_cluster=False):
    passwords = " ".join(f'user_{user}="password"' for user in users)
    listeners = f"PLAINTEXT://127.0.0.1:{admin_port},SASL_PLAINTEXT://127.0.0.1:{login_port}"
    return {
        "listeners": listeners,
        "advertised.listeners": listeners,
        "listener.security.protocol.map": "PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,SASL_PLAINTEXT:SASL_PLAINTEXT",
        "sasl.enabled.mechanisms": "PLAIN",
        "listener.name.sasl_plaintext.plain.sasl.jaas.config": (
            f"org.apache.kafka.common.security.plain.PlainLoginModule required {passwords};"
        ),
        "authorizer.class.name": ZOOKEEPER_AUTHORIZER if in_cluster else STANDARD_AUTHORIZER,
        "super.users": "User:ANONYMOUS",
        "offsets.topic.num.partitions": "1",
        "transaction.state.log.num.partitions": "1",
        "log.retention.ms": "-1",
    }


def log_in(port, user, host="127.0.0.1"):
    client = Client(port, source=host)
    assert ask(client, "SaslHandshake", 1, mechanism="PLAIN").error_code == 0
    assert ask(client, "SaslAuthenticate", 2, auth_bytes=f"\0{user}\0password".encode()).error_code == 0
    return client


def create_acls(client, acls):
    """Returns the error codes."""
    creations = [acl_fields(each, "resource_pattern_type") for each in acls]
    return [result.error_code for result in ask(client, "CreateAcls", 3, creations=creations).results]


def acl_filter(**fields):
    everything = dict.fromkeys(("resource_type_filter", "pattern_type_filter", "operation", "permission_type"), 1)
    return everything | dict.fromkeys(("resource_name_filter", "principal_filter", "host_filter")) | fields


def stored_acls(client, **fields):
    response = ask(client, "DescribeAcls", 3, **acl_filter(**fields))
    assert response.error_code == 0
    return {
        Acl(
            Pattern(found.resource_type, found.resource_name, found.pattern_type),
            each.principal,
            each.host,
            each.operation,
            each.permission_type,
        )
        for found in response.resources
        for each in found.acls
    }


def delete_acls(client, **fields):
    assert error_codes(ask(client, "DeleteAcls", 3, filters=[acl_filter(**fields)])) == {0}


def until_success(client, api, version, **values):
    return eventually(
        lambda: ask(client, api, version, **values),
        wanted=lambda found: error_codes(found) <= {0},
        timeout=90,
        what=api,
    )


def fill(admin):
    """Creates what the requests of `requests.samples` name. Returns the ids of the topics."""
    found = until_success(admin, "Metadata", 12, topics=[{"name": name} for name in TOPICS])
    for key_type in (0, 1):
        until_success(admin, "FindCoordinator", 3, key="any", key_type=key_type)
    until_success(
        admin, "OffsetCommit", 8, group_id="readers", topics=[{"name": name, "partitions": [{}]} for name in TOPICS]
    )
    producer = until_success(admin, "InitProducerId", 4, transactional_id="copier", transaction_timeout_ms=900_000)
    until_success(
        admin,
        "AddPartitionsToTxn",
        3,
        v3_and_below_transactional_id="copier",
        v3_and_below_producer_id=producer.producer_id,
        v3_and_below_producer_epoch=producer.producer_epoch,
        v3_and_below_topics=[{"name": name, "partitions": [0]} for name in TOPICS],
    )
    return {topic.name: topic.topic_id for topic in found.topics}
