"""Transactions, users and ACLs of the directories of format 2, for their writer and the tests."""

from tests.server.access.scene import acl

TOPIC = "payments"
GROUP = "copier"

# Each transactional id writes three records, and adds an offset of GROUP: id -> that offset. The transactions ran in
# this order, and the last one was open when the broker ended.
TRANSACTIONS = {"committed": 11, "aborted": 22, "open": 33}

# User -> mechanism and password.
USERS = {"alice": ("SCRAM-SHA-512", "alice-secret"), "bob": ("SCRAM-SHA-256", "bob-secret")}
ACLS = {
    acl("alice", "Describe Topic pay..."),
    acl("alice", "Write TransactionalId committed 10.0.0.1"),
    acl("bob", "All Topic *"),
    acl("bob", f"!Describe Topic {TOPIC}"),
}


def values_of(transactional_id: str) -> list[bytes]:
    return [f"{transactional_id} {number}".encode() for number in range(3)]


def settings(port: int, login_port: int, *, in_cluster: bool) -> dict[str, str]:
    """The anonymous client on `port` is a super user. The users log in on `login_port`."""
    listeners = f"PLAINTEXT://127.0.0.1:{port},SASL_PLAINTEXT://127.0.0.1:{login_port}"
    module = "org.apache.kafka.common.security.scram.ScramLoginModule required;"
    authorizer = (
        "kafka.security.authorizer.AclAuthorizer"
        if in_cluster
        else "org.apache.kafka.metadata.authorizer.StandardAuthorizer"
    )
    replicas = "2" if in_cluster else "1"
    return {
        "listeners": listeners,
        "advertised.listeners": listeners,
        "listener.security.protocol.map": "PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,SASL_PLAINTEXT:SASL_PLAINTEXT",
        "sasl.enabled.mechanisms": "SCRAM-SHA-256,SCRAM-SHA-512",
        "listener.name.sasl_plaintext.scram-sha-256.sasl.jaas.config": module,
        "listener.name.sasl_plaintext.scram-sha-512.sasl.jaas.config": module,
        "authorizer.class.name": authorizer,
        "super.users": "User:ANONYMOUS",
        "offsets.topic.num.partitions": "1",
        "offsets.topic.replication.factor": replicas,
        "transaction.state.log.num.partitions": "1",
        "transaction.state.log.replication.factor": replicas,
        "transaction.state.log.min.isr": "1",
        # The data gets older with every run of the tests.
        "offsets.retention.minutes": str(2**31 - 1),
    }
