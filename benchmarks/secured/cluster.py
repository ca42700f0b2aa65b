"""Three brokers with SASL_SSL for clients and between them, and 204 ACLs. Their PLAINTEXT listener is for the setup."""

from itertools import product
from pathlib import Path

from benchmarks.growth.meter import FIXED_COMPILER_THREADS
from benchmarks.side_by_side.cluster import IDS, Cluster, rotated
from kstore.cluster.access.acl import Operation, PatternType, Permission, ResourceType
from kstore.security.jaas import PLAIN_MODULE
from tests.fix_broker import Client
from tests.judge.java import free_port
from tests.judge.kafka import KafkaBroker
from tests.judge.secured_listeners import Pki
from tests.server.access.requests import ask, error_codes

PARTITIONS = 24
USERS = ("app", *(f"team{number}" for number in range(33)))
BROKER_LOGIN = f'{PLAIN_MODULE} required username="admin" password="secret" user_admin="secret" user_app="secret";'
AUTHORIZER = "kafka.security.authorizer.AclAuthorizer"
KRAFT_AUTHORIZER = "org.apache.kafka.metadata.authorizer.StandardAuthorizer"


def client_settings(pki: Pki) -> dict[str, str]:
    login = f'{PLAIN_MODULE} required username="app" password="secret";'
    return {"security.protocol": "SASL_SSL", "sasl.mechanism": "PLAIN", "sasl.jaas.config": login, **pki.stores(None)}


class SecuredCluster(Cluster):
    def __init__(self, version: str, directory: Path, pki: Pki) -> None:
        super().__init__(version, directory)
        addresses = {number: f"127.0.0.1:{free_port()}" for number in IDS}
        self.secured_bootstrap = ",".join(addresses.values())
        shared = {
            "authorizer.class.name": KRAFT_AUTHORIZER if self.quorum else AUTHORIZER,
            "min.insync.replicas": "2",
            "super.users": "User:admin;User:ANONYMOUS",
        }
        for controller in self.quorum.controllers if self.quorum else ():
            controller.overrides |= shared
        for number, broker in self.brokers.items():
            if isinstance(broker, KafkaBroker):
                broker.jvm_flags = (*broker.jvm_flags, FIXED_COMPILER_THREADS)
            listeners = f"PLAINTEXT://{broker.bootstrap},SASL_SSL://{addresses[number]}"
            broker.overrides |= {
                "listeners": listeners,
                "advertised.listeners": listeners,
                "listener.security.protocol.map": "PLAINTEXT:PLAINTEXT,SASL_SSL:SASL_SSL,CONTROLLER:PLAINTEXT",
                "inter.broker.listener.name": "SASL_SSL",
                "sasl.enabled.mechanisms": "PLAIN",
                "sasl.mechanism.inter.broker.protocol": "PLAIN",
                "listener.name.sasl_ssl.plain.sasl.jaas.config": BROKER_LOGIN,
                # Kafka's defaults, which the brokers of the tests do not have.
                "offsets.topic.num.partitions": "50",
                "transaction.state.log.num.partitions": "50",
                "transaction.state.log.replication.factor": "3",
                "transaction.state.log.min.isr": "2",
                **shared,
                **pki.stores(pki.broker),
            }

    def start(self) -> None:
        super().start()
        self._create_acls()
        for topic in ("app-in", "app-out"):
            self.create_topic(topic, rotated(PARTITIONS))
            self.wait_for_isr(topic)

    def _create_acls(self) -> None:
        kinds = (ResourceType.TOPIC, ResourceType.GROUP, ResourceType.TRANSACTIONAL_ID)
        acls = [
            {
                "resource_type": kind,
                "resource_name": f"{user}-",
                "resource_pattern_type": PatternType.PREFIXED,
                "principal": f"User:{user}",
                "host": "*",
                "operation": operation,
                "permission_type": Permission.ALLOW,
            }
            for user, kind, operation in product(USERS, kinds, (Operation.READ, Operation.WRITE))
        ]
        with Client(self.brokers[1].port) as client:
            assert error_codes(ask(client, "CreateAcls", 2, creations=acls)) == {0}
