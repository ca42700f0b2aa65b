"""Inter-broker requests on the wrong listener, on a broker with one listener for clients and one for brokers."""

from collections.abc import Iterator
from types import SimpleNamespace

import pytest

from kstore.protocol.messages import schema
from kstore.protocol.messages.list_offsets import ListOffsetsRequest
from kstore.server.apis import APIS, CLUSTER_APIS
from kstore.server.network.inter_broker_listener import follower_or_consumer
from tests.fix_broker import Broker, Client, StartBroker, batch, fetch_request

NONE, NOT_LEADER, NOT_AUTHORIZED = 0, 6, 31
LATEST = -1
CONSUMER = -1


@pytest.fixture
def broker(start_broker: StartBroker) -> Broker:
    overrides = {
        "listeners": "CLIENTS://127.0.0.1:0,BROKERS://127.0.0.1:0",
        "listener.security.protocol.map": "CLIENTS:PLAINTEXT,BROKERS:PLAINTEXT",
        "inter.broker.listener.name": "BROKERS",
    }
    started = start_broker(overrides=overrides)
    with started.connect() as client:
        client.create_topic("t")
        client.produce("t", batch(b"a"))
    return started


@pytest.fixture
def client(broker: Broker) -> Iterator[Client]:
    """A client of a member of a cluster, on the listener for clients."""
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(broker.app.context.backend, "has_other_brokers", True)
        patch.setattr(type(broker.app.context.backend), "apis", APIS | CLUSTER_APIS)
        with broker.connect() as connected:
            yield connected


def test_requests_between_brokers_are_refused_on_the_listener_for_clients(client: Client) -> None:
    for api_key, (_, lowest, highest) in CLUSTER_APIS.items():
        for version in range(lowest, highest + 1):
            assert client.ask(schema(api_key)[0](), version).error_code == NOT_AUTHORIZED


def test_a_client_that_names_a_replica_is_no_follower(broker: Broker, client: Client) -> None:
    """Otherwise the leader would count records as replicated because a client claims to have them."""

    def follow(app: object) -> None:
        partition = app.context.replicas.get("t", 0)  # type: ignore[attr-defined]
        partition.become_leader(broker_id=1, epoch=5, replicas=(1, 2), isr=frozenset({1, 2}), alive=frozenset({1, 2}))

    broker.call(follow)
    client.produce("t", batch(b"not replicated"), acks=1)
    answer = client.ask(fetch_request({("t", 0): 1}, replica_id=2), 12)
    assert answer.responses[0].partitions[0].error_code == NOT_LEADER
    part = ListOffsetsRequest.ListOffsetsPartition(partition_index=0, timestamp=LATEST)
    topics = [ListOffsetsRequest.ListOffsetsTopic(name="t", partitions=[part])]
    (told,) = client.ask(ListOffsetsRequest(replica_id=2, topics=topics), 4).topics
    assert (told.partitions[0].error_code, told.partitions[0].offset) == (NONE, 1)


@pytest.mark.parametrize(
    ("replica_id", "is_from_broker", "found"),
    [(2, True, 2), (2, False, CONSUMER), (3, True, CONSUMER), (-1, True, -1), (-2, False, -2)],
)
def test_only_a_follower_is_answered_as_one(replica_id: int, is_from_broker: bool, found: int) -> None:
    partition = SimpleNamespace(leader=SimpleNamespace(followers={2: None}))
    assert follower_or_consumer(partition, replica_id, is_from_broker=is_from_broker) == found  # type: ignore[arg-type]
