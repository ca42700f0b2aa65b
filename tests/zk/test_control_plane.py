"""`control.plane.listener.name`: the controller speaks with its brokers on a listener of their own (KIP-291)."""

import re
from pathlib import Path

import pytest

from kstore.errors import ClusterAuthorizationError
from kstore.protocol.messages import schema
from kstore.protocol.messages.metadata import MetadataRequest
from kstore.server.apis import CLUSTER_APIS
from tests.fix_broker import Client
from tests.judge.java import free_port
from tests.judge.kafka import ZooKeeper
from tests.judge.kstore import KstoreServer
from tests.marks import slow
from tests.zk.zk_brokers import (
    Ledger,
    Member,
    create_topic,
    kafka_member,
    kstore_member,
    wait_for_isr,
    wait_for_leader,
    wait_for_same_logs,
)

pytestmark = pytest.mark.kafka


def with_control_plane(member: Member, name: str = "CONTROL") -> int:
    """Gives a member one more listener; its port."""
    port = free_port()
    member.overrides |= {
        "listeners": f"PLAINTEXT://127.0.0.1:{member.port},{name}://127.0.0.1:{port}",
        "listener.security.protocol.map": f"PLAINTEXT:PLAINTEXT,{name}:PLAINTEXT",
        "control.plane.listener.name": name,
    }
    if isinstance(member, KstoreServer):
        file = member.log_directory.with_name(f"{member.log_directory.name}.properties")
        properties = member.overrides | {"log.dirs": str(member.log_directory)}
        file.write_text("".join(f"{key}={value}\n" for key, value in properties.items()))
        member.arguments = [str(file)]
    return port


@pytest.mark.extended
@pytest.mark.parametrize("controller", ["kstore", slow("kafka")])
def test_controller_uses_its_own_listener(empty_zookeeper: ZooKeeper, tmp_path: Path, controller: str) -> None:
    kstore = kstore_member(tmp_path, 1, empty_zookeeper)
    kafka = kafka_member(tmp_path, 2, empty_zookeeper)
    both: list[Member] = [kstore, kafka] if controller == "kstore" else [kafka, kstore]
    ports = {member: with_control_plane(member) for member in both}
    with both[0], both[1]:
        for topic, replicas in (("first", [1, 2]), ("second", [2, 1])):
            create_topic(both, topic, [replicas])
            wait_for_isr(both, topic, {1, 2})
            ledger = Ledger(both, topic)
            ledger.produce(100)
            ledger.flush()
            assert not ledger.failed
            wait_for_same_logs(both, topic)
        assert connections_to(ports[both[1]]), "the controller has no connection to the other's listener"
        both[0].stop()
        wait_for_leader(both[1:], "first", 2 if both[0] is kstore else 1)


def test_broker_without_the_listener_is_reached_as_before(empty_zookeeper: ZooKeeper, tmp_path: Path) -> None:
    """The key is set on one broker after the other."""
    first, second = (kstore_member(tmp_path, number, empty_zookeeper) for number in (1, 2))
    with_control_plane(first)
    with first, second:
        create_topic([first, second], "t", [[1, 2], [2, 1]])
        wait_for_isr([first, second], "t", {1, 2})


def test_requests_between_brokers_are_refused_on_a_listener_for_clients(
    empty_zookeeper: ZooKeeper, tmp_path: Path
) -> None:
    member = kstore_member(tmp_path, 1, empty_zookeeper)
    with_control_plane(member, "CLIENTS")
    file = Path(member.arguments[0])  # type: ignore[index]
    file.write_text(file.read_text().replace("control.plane.listener.name=CLIENTS\n", ""))
    port = int(re.search(r"CLIENTS://127.0.0.1:(\d+)", file.read_text())[1])  # type: ignore[index]
    with member, Client(port) as client:
        for api_key, (_, _, version) in CLUSTER_APIS.items():
            assert client.ask(schema(api_key)[0](), version).error_code == ClusterAuthorizationError.code
        assert client.ask(MetadataRequest(topics=None), 12).brokers, "the connection stays open"


def connections_to(port: int) -> list[str]:
    """Established connections that a server on this port has accepted, as the kernel lists them."""
    lines = [line for name in ("tcp", "tcp6") for line in Path(f"/proc/net/{name}").read_text().splitlines()[1:]]
    return [line for line in lines if line.split()[1].endswith(f":{port:04X}") and line.split()[3] == "01"]
