"""ApiVersions

API 18, versions 0-5
KIP-511: an unknown version is answered in version 0 with UNSUPPORTED_VERSION and this API's own range
KIP-584: features (3); features that can be at level 0 from version 4 on (KAFKA-17011)
KIP-1242: the client names the cluster and the broker that it expects (5)
Kafka: KafkaApis.handleApiVersionsRequest, ApiVersionsRequest.json
"""

import re
from functools import lru_cache
from typing import NamedTuple

from kstore.errors import (
    NONE,
    InvalidRequestError,
    KafkaStorageError,
    RebootstrapRequiredError,
    UnsupportedVersionError,
)
from kstore.protocol.api_keys import Api
from kstore.protocol.framing import LENGTH_SIZE
from kstore.protocol.headers import encode_response_header
from kstore.protocol.messages.api_versions import ApiVersionsRequest, ApiVersionsResponse
from kstore.replica.peer_questions import WATCHDOG_CLIENT
from kstore.server.apis import APIS, Apis, Served
from kstore.server.connections.connection import Request
from kstore.server.context import Context
from kstore.server.metadata.backend import Features
from kstore.server.responses.respond import respond

# librdkafka uses compression only if version 0 of Produce is in the range (KAFKA-18659).
ADVERTISED_LOWEST = {0: 0}

SOFTWARE_FROM = 3
LEVEL_0_FROM = 4
NO_NODE = -1

SOFTWARE = re.compile(r"[a-zA-Z0-9](?:[a-zA-Z0-9\-.]*[a-zA-Z0-9])?")


class Offer(NamedTuple):
    """Everything that a response without an error depends on, apart from its version."""

    apis: Apis
    features: Features
    may_switch: bool


# Version -> the latest offer and its encoded response. Every new connection asks for it, often many at once.
_encoded: dict[int, tuple[Offer, bytes]] = {}


def handle(context: Context, request: Request) -> object:
    _, lowest, highest = APIS[Api.API_VERSIONS]
    if not lowest <= request.api_version <= highest:
        refusal = ApiVersionsResponse(
            error_code=UnsupportedVersionError.code, api_keys=[range_of(Api.API_VERSIONS, lowest, highest)]
        )
        return respond(request, refusal, version=0)
    asked = ApiVersionsRequest.decode(request.buffer, request.position, request.limit, request.api_version)
    if error_code := refusal_of(context, asked, request.api_version):
        return respond(request, ApiVersionsResponse(error_code=error_code))
    if request.client_id == WATCHDOG_CLIENT and not context.hung_disks.answer_watchdog():
        # Another broker asks whether this one could take its place (rule hang-leave).
        return respond(request, ApiVersionsResponse(error_code=KafkaStorageError.code))
    version, backend = request.api_version, context.backend
    offer = Offer(backend.apis, backend.features(), context.consumer_protocol_switch is not None)
    known, body = _encoded.get(version, (None, b""))
    if offer != known:
        body = response_for(offer, version).encode(version)
        _encoded[version] = offer._replace(apis=dict(offer.apis)), body
    header = encode_response_header(Api.API_VERSIONS, version, request.correlation_id)
    return (len(header) + len(body)).to_bytes(LENGTH_SIZE) + header + body


def response_for(offer: Offer, version: int) -> ApiVersionsResponse:
    features = offer.features
    return ApiVersionsResponse(
        api_keys=ranges_of(tuple(offer.apis.items()), may_switch=offer.may_switch),
        supported_features=[
            ApiVersionsResponse.SupportedFeatureKey(name=name, min_version=levels.lowest, max_version=levels.highest)
            for name, levels in features.supported.items()
            if levels.lowest > 0 or version >= LEVEL_0_FROM
        ],
        finalized_features_epoch=features.epoch,
        finalized_features=[
            ApiVersionsResponse.FinalizedFeatureKey(name=name, max_version_level=level, min_version_level=level)
            for name, level in features.finalized.items()
        ],
    )


def refusal_of(context: Context, asked: ApiVersionsRequest, version: int) -> int:
    """The error code, or NONE."""
    software = (asked.client_software_name, asked.client_software_version)
    if version >= SOFTWARE_FROM and not all(map(SOFTWARE.fullmatch, software)):
        return InvalidRequestError.code
    if (asked.cluster_id is None) != (asked.node_id == NO_NODE):
        return InvalidRequestError.code
    if asked.cluster_id is not None and (asked.cluster_id, asked.node_id) != (context.cluster_id, context.node_id):
        return RebootstrapRequiredError.code
    return NONE


@lru_cache(maxsize=8)
def ranges_of(apis: tuple[tuple[int, Served], ...], *, may_switch: bool) -> list[ApiVersionsResponse.ApiVersion]:
    """The versions of all APIs. They change far less often than the features, whose epoch is the metadata offset."""
    ranges = [range_of(key, lowest, highest) for key, (_, lowest, highest) in sorted(apis)]
    if may_switch:
        # As Kafka 3.9 does. With version 1 listed, franz-go does not fall back to the classic protocol.
        next(each for each in ranges if each.api_key == Api.CONSUMER_GROUP_HEARTBEAT).max_version = 0
    return ranges


def range_of(api_key: int, lowest: int, highest: int) -> ApiVersionsResponse.ApiVersion:
    return ApiVersionsResponse.ApiVersion(
        api_key=api_key, min_version=ADVERTISED_LOWEST.get(api_key, lowest), max_version=highest
    )
