"""The first requests of a connection, which ask whether the peer is the node that was meant (rule known-peer).

A name or an address may lead to another node for a while, for example after pods have restarted.
"""

from collections.abc import Awaitable, Callable
from typing import Protocol

from kstore.cluster.image import BROKER_RESOURCE
from kstore.errors import InvalidRequestError, RebootstrapRequiredError, UnsupportedVersionError
from kstore.errors.names import error_codes
from kstore.protocol.messages.api_versions import ApiVersionsRequest
from kstore.protocol.messages.describe_configs import DescribeConfigsRequest
from kstore.protocol.messages.fetch import FetchRequest
from kstore.protocol.messages.metadata import MetadataRequest
from kstore.protocol.schema import Message, RequestMessage

API_VERSIONS_VERSION, METADATA_VERSION, DESCRIBE_CONFIGS_VERSION, FETCH_VERSION = 5, 12, 4, 15
METADATA_TOPIC_ID = (1).to_bytes(16)
OTHER_CLUSTER = error_codes("INCONSISTENT_CLUSTER_ID")


class Ask(Protocol):
    def __call__[ResponseType: Message](
        self, request: RequestMessage[ResponseType], version: int, /
    ) -> Awaitable[ResponseType]: ...


# Returns how the peer differs from the node that was meant, or None. Raises BrokerUnreachableError.
type CheckPeer = Callable[[Ask], Awaitable[str | None]]


async def check_broker(cluster_id: str, node_id: int, ask: Ask) -> str | None:
    """kstore and Kafka 4.4 compare both ids themselves (KIP-1242)."""
    request = ApiVersionsRequest(
        client_software_name="kstore", client_software_version="1", cluster_id=cluster_id, node_id=node_id
    )
    error_code = (await ask(request, API_VERSIONS_VERSION)).error_code
    is_other = error_code == RebootstrapRequiredError.code
    if error_code == UnsupportedVersionError.code:
        is_other = await _is_other_cluster(cluster_id, ask) or await _is_other_broker(node_id, ask)
    return f"it is not broker {node_id} of cluster {cluster_id}" if is_other else None


async def _is_other_cluster(cluster_id: str, ask: Ask) -> bool:
    return (await ask(MetadataRequest(topics=[]), METADATA_VERSION)).cluster_id not in (None, cluster_id)


async def _is_other_broker(node_id: int, ask: Ask) -> bool:
    """Kafka describes only its own configuration. If it denies the request, it counts as the right broker."""
    resource = DescribeConfigsRequest.DescribeConfigsResource(
        resource_type=BROKER_RESOURCE, resource_name=str(node_id), configuration_keys=["broker.id"]
    )
    response = await ask(DescribeConfigsRequest(resources=[resource]), DESCRIBE_CONFIGS_VERSION)
    return any(result.error_code == InvalidRequestError.code for result in response.results)


async def check_controller(cluster_id: str, ask: Ask) -> str | None:
    """Only fetches and registrations name the cluster. Any voter will do, because only the active one decides."""
    partition = FetchRequest.FetchPartition(current_leader_epoch=0, partition_max_bytes=1)
    topic = FetchRequest.FetchTopic(topic_id=METADATA_TOPIC_ID, partitions=[partition])
    response = await ask(FetchRequest(cluster_id=cluster_id, max_wait_ms=0, topics=[topic]), FETCH_VERSION)
    return f"it is not a controller of cluster {cluster_id}" if response.error_code in OTHER_CLUSTER else None
