"""Each kind of peer shows whether it is the node that was meant (rule known-peer)."""

import asyncio
from contextlib import closing
from functools import partial

import pytest

from kstore.client.broker_client import BrokerClient
from kstore.client.identity import check_broker, check_controller
from kstore.cluster.image import BrokerEndpoint
from kstore.errors import BrokerUnreachableError
from kstore.protocol.messages.api_versions import ApiVersionsRequest
from kstore.protocol.messages.metadata import MetadataRequest
from tests.judge.home import KAFKA_4
from tests.judge.kraft import Quorum

OTHER_CLUSTER = "5L6g3nShT-eMCtK--X86sw"


def ask(port, check, request=ApiVersionsRequest(), version=0):  # noqa: B008
    async def story():
        endpoint = BrokerEndpoint("PLAINTEXT", "127.0.0.1", port)
        with closing(BrokerClient.to(endpoint, lambda _: None, client_id="test", check_peer=check)) as client:
            return await client.ask(request, version, timeout_ms=30_000)

    return asyncio.run(story())


@pytest.mark.parametrize(
    "kind",
    ["broker", *(pytest.param(each, marks=pytest.mark.kafka) for each in ("kafka_39_zookeeper", "kafka_4"))],
)
def test_broker_is_refused_for_another_id_or_cluster(request, kind):
    port = request.getfixturevalue(kind).port
    metadata = ask(port, None, MetadataRequest(topics=[]), 12)
    cluster_id, node_id = metadata.cluster_id, metadata.brokers[0].node_id
    assert ask(port, partial(check_broker, cluster_id, node_id)).error_code == 0
    for meant in ((cluster_id, node_id + 1), (OTHER_CLUSTER, node_id)):
        with pytest.raises(BrokerUnreachableError, match=r"wrong node at 127\.0\.0\.1: it is not broker"):
            ask(port, partial(check_broker, *meant))


@pytest.mark.extended
@pytest.mark.kafka
def test_controller_is_refused_for_another_cluster(tmp_path):
    with Quorum(KAFKA_4, tmp_path) as quorum:
        port = quorum.controllers[0].port
        assert ask(port, partial(check_controller, quorum.cluster_id)).error_code == 0
        with pytest.raises(BrokerUnreachableError, match="not a controller of cluster"):
            ask(port, partial(check_controller, OTHER_CLUSTER))
