"""Responses of brokers to the requests of ClusterClient."""

import pytest

from kstore.cli.clients.cluster_client import ClusterClient
from kstore.cli.terminal.errors import CommandError
from kstore.protocol.messages.metadata import MetadataResponse


def client_with_metadata(*topics: MetadataResponse.MetadataResponseTopic) -> ClusterClient:
    client = ClusterClient("h:1", 1)
    client.ask_any = lambda request, versions: MetadataResponse(topics=list(topics))  # type: ignore[method-assign]
    return client


@pytest.mark.parametrize(
    ("code", "expected"),
    [(3, "orders: there is no such topic"), (17, "orders: invalid topic name"), (29, "orders: not")],
)
def test_topic_with_an_error_code_raises(code: int, expected: str) -> None:
    """With an invalid topic name, `elect` used to say that there is nothing to do."""
    with pytest.raises(CommandError, match=expected):
        client_with_metadata(MetadataResponse.MetadataResponseTopic(name="orders", error_code=code)).metadata(
            ["orders"]
        )


def test_topic_without_leaders_is_returned() -> None:
    part = MetadataResponse.MetadataResponsePartition(error_code=5, partition_index=0, leader_id=-1)
    topic = MetadataResponse.MetadataResponseTopic(name="orders", error_code=5, partitions=[part])
    assert client_with_metadata(topic).metadata(["orders"]).topics == [topic]
