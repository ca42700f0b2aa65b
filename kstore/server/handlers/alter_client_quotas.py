"""AlterClientQuotas

API 49, versions 0-1
KIP-546
Kafka: ClientQuotaControlManager.alterClientQuotas, AlterClientQuotasRequest.json

Each entry is refused because this broker has no quotas yet.
"""

from kstore._native.network.connection import Request
from kstore.errors import UnsupportedVersionError
from kstore.protocol.messages.alter_client_quotas import AlterClientQuotasRequest, AlterClientQuotasResponse
from kstore.server.access.actions import ALTER_CLUSTER_CONFIGS
from kstore.server.context import Context
from kstore.server.responses.respond import respond


def handle(context: Context, request: Request) -> object:
    asked = AlterClientQuotasRequest.decode(request.buffer, request.position, request.limit, request.api_version)
    error = context.authorizer.denial(request, ALTER_CLUSTER_CONFIGS) or UnsupportedVersionError(
        "this broker has no quotas yet"
    )
    entries = [
        AlterClientQuotasResponse.EntryData(
            error_code=error.code,
            error_message=str(error),
            entity=[
                AlterClientQuotasResponse.EntityData(entity_type=part.entity_type, entity_name=part.entity_name)
                for part in entry.entity
            ],
        )
        for entry in asked.entries
    ]
    return respond(request, AlterClientQuotasResponse(entries=entries))
