"""The connections of a deleted user end."""

from contextlib import ExitStack, suppress
from pathlib import Path

import pytest

from kstore.client.login import VERSION, LoginRequests
from kstore.errors import SaslAuthenticationError
from kstore.protocol.messages.alter_user_scram_credentials import AlterUserScramCredentialsRequest
from kstore.security.jaas import Login
from kstore.security.sasl import SaslClient
from kstore.testing import EphemeralCluster
from tests.fix_broker import Client, fetch_request
from tests.fix_tls import StartSecured, connect, is_served, log_in
from tests.judge.home import KAFKA_4
from tests.judge.java import free_port, wait_until
from tests.judge.kraft import Quorum
from tests.judge.secured_listeners import PASSWORD, USER, add_scram_user, alter_broker, jaas
from tests.kraft.kraft_brokers import kstore_member

SHA_512 = "SCRAM-SHA-512"
SCRAM = {
    "listener.security.protocol.map": "PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,LOGIN:SASL_PLAINTEXT",
    "sasl.enabled.mechanisms": SHA_512,
    "listener.name.login.scram-sha-512.sasl.jaas.config": jaas(SHA_512),
}


def delete_user(client: Client) -> None:
    deletion = AlterUserScramCredentialsRequest.ScramCredentialDeletion(name=USER, mechanism=2)
    assert client.ask(AlterUserScramCredentialsRequest(deletions=[deletion]), 0).results[0].error_code == 0


def test_deletion_ends_a_waiting_fetch_but_a_new_password_does_not(start_secured: StartSecured) -> None:
    broker = start_secured()
    with ExitStack() as stack:
        admin, reader, plain = (stack.enter_context(connect(broker, "SASL_PLAINTEXT")) for _ in range(3))
        log_in(plain)
        add_scram_user(plain)
        plain.create_topic("orders")
        log_in(admin, SHA_512)
        log_in(reader, SHA_512)
        add_scram_user(plain)
        reader.send(fetch_request({("orders", 0): 0}, max_wait_ms=600_000, min_bytes=1), 12)
        assert is_served(admin)
        delete_user(admin)  # The user's own request still gets its response.
        add_scram_user(plain)
        assert not reader.receive().responses[0].partitions[0].records
        assert [is_served(each) for each in (admin, reader, plain)] == [False, False, True]


def test_login_that_began_before_the_deletion_fails(start_secured: StartSecured) -> None:
    broker = start_secured()
    with connect(broker, "PLAINTEXT") as admin, connect(broker, "SASL_PLAINTEXT") as client:
        add_scram_user(admin)
        requests, response = LoginRequests(SaslClient(SHA_512, Login(USER, PASSWORD))), None
        for _ in range(2):
            response = client.ask(requests.next_request(response), VERSION)
        delete_user(admin)
        assert client.ask(requests.next_request(response), VERSION).error_code == SaslAuthenticationError.code


def test_user_that_is_removed_from_the_jaas_configuration_is_closed(start_secured: StartSecured) -> None:
    broker = start_secured()
    with connect(broker, "PLAINTEXT") as admin, connect(broker, "SASL_PLAINTEXT") as client:
        log_in(client)
        without_user = jaas("PLAIN").replace(f"user_{USER}", "user_bob")
        assert not alter_broker(admin, 1, {"listener.name.sasl_plaintext.plain.sasl.jaas.config": without_user})
        assert not is_served(client)


def is_logged_in(port: int, clients: list[Client]) -> bool:
    clients.append(Client(port))
    with suppress(SaslAuthenticationError):
        log_in(clients[-1], SHA_512)
    return is_served(clients[-1])


def check_deletion(admin_port: int, login_port: int) -> None:
    clients: list[Client] = []
    with Client(admin_port) as admin, ExitStack() as stack:
        stack.callback(lambda: [each.close() for each in clients])
        add_scram_user(admin)
        wait_until(lambda: is_logged_in(login_port, clients), timeout=30, what="the new user")
        delete_user(admin)
        assert clients[-1].is_closed_by_the_broker()


def test_deletion_reaches_the_other_brokers_through_zookeeper() -> None:
    with EphemeralCluster(2, config=SCRAM | {"listeners": "PLAINTEXT://127.0.0.1:0,LOGIN://127.0.0.1:0"}) as cluster:
        ports = {node.id: node.context.advertised for node in cluster._nodes.running}
        check_deletion(ports.pop(cluster.controller)["PLAINTEXT"].port, ports.popitem()[1]["LOGIN"].port)


@pytest.mark.kafka
@pytest.mark.slow
def test_deletion_reaches_a_broker_through_the_controllers(tmp_path: Path) -> None:
    with Quorum(KAFKA_4, tmp_path / "controllers") as quorum:
        server, port = kstore_member(tmp_path, 1, quorum, SCRAM), free_port()
        server.overrides["listeners"] = f"PLAINTEXT://127.0.0.1:{server.port},LOGIN://127.0.0.1:{port}"
        with server:
            check_deletion(server.port, port)
