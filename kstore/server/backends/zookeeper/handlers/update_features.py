"""UpdateFeatures in a cluster with ZooKeeper, which has no features

API 57, versions 0-2
Kafka: KafkaController.processFeatureUpdates, UpdateFeaturesRequest.json
"""

from kstore.errors import InvalidRequestError, KafkaError, NotControllerError
from kstore.protocol.messages.update_features import UpdateFeaturesRequest, UpdateFeaturesResponse
from kstore.server.access.actions import ALTER_CLUSTER
from kstore.server.connections.connection import Request
from kstore.server.context import Context
from kstore.server.responses.respond import respond


def handle(context: Context, request: Request) -> object:
    asked = UpdateFeaturesRequest.decode(request.buffer, request.position, request.limit, request.api_version)
    try:
        context.authorizer.require(request, ALTER_CLUSTER)
        if context.backend.controller_id != context.node_id:
            raise NotControllerError(f"broker {context.node_id} is not the controller")
        if asked.feature_updates:
            raise InvalidRequestError("a cluster with ZooKeeper has no features")
    except KafkaError as error:
        return respond(request, UpdateFeaturesResponse(error_code=error.code, error_message=str(error)))
    return respond(request, UpdateFeaturesResponse(error_message=None))
