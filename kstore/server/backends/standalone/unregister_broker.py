"""UnregisterBroker

API 64, version 0
KIP-500
Kafka: ClusterControlManager.unregisterBroker, UnregisterBrokerRequest.json

A single broker has no other broker to unregister. It refuses to unregister itself, because a Kafka broker that does so
stops serving clients.
"""

from kstore.errors import BrokerIdNotRegisteredError, InvalidRequestError, KafkaError
from kstore.protocol.messages.unregister_broker import UnregisterBrokerRequest, UnregisterBrokerResponse
from kstore.server.access.actions import ALTER_CLUSTER
from kstore.server.connections.connection import Request
from kstore.server.context import Context
from kstore.server.responses.respond import respond


def handle(context: Context, request: Request) -> object:
    asked = UnregisterBrokerRequest.decode(request.buffer, request.position, request.limit, request.api_version)
    if denial := context.authorizer.denial(request, ALTER_CLUSTER):
        return respond(request, UnregisterBrokerResponse(error_code=denial.code, error_message=str(denial)))
    refusal: KafkaError = BrokerIdNotRegisteredError(f"broker {asked.broker_id} is not registered")
    if asked.broker_id == context.node_id:
        refusal = InvalidRequestError(f"broker {asked.broker_id} is the only one and is running")
    return respond(request, UnregisterBrokerResponse(error_code=refusal.code, error_message=str(refusal)))
