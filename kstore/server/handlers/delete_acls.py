"""DeleteAcls

API 31, versions 0-3
KIP-140, KIP-290 prefixes (1)
Kafka: AclApis.handleDeleteAcls, DeleteAclsRequest.json
"""

from asyncio.tasks import sleep

from kstore.cluster.access.acl import Acl
from kstore.cluster.access.acl_filter import AclFilter
from kstore.cluster.access.records import acl_fields
from kstore.errors import NONE, KafkaError
from kstore.errors.kafka_words import client_message
from kstore.protocol.messages.delete_acls import DeleteAclsRequest, DeleteAclsResponse
from kstore.server.access.actions import ALTER_CLUSTER
from kstore.server.connections.connection import Request
from kstore.server.context import Context
from kstore.server.responses.respond import respond_later


def handle(context: Context, request: Request) -> object:
    asked = DeleteAclsRequest.decode(request.buffer, request.position, request.limit, request.api_version)
    return respond_later(context, request, delete(context, request, asked))


async def delete(context: Context, request: Request, asked: DeleteAclsRequest) -> DeleteAclsResponse:
    try:
        context.authorizer.require(request, ALTER_CLUSTER)
        registry = context.authorizer.acl_registry()
        filters = [AclFilter.from_request(each) for each in asked.filters]
        await registry.refresh()
        deleted: set[Acl] = set()
        matches = []
        for each in filters:
            found = registry.rules.matching(each)
            matches.append(found - deleted if context.backend.dialect.reports_deleted_acl_once else found)
            deleted |= found
            await sleep(0)  # let other requests run, because a filter may have to visit all ACLs
        failures = await registry.remove(deleted)
    except KafkaError as error:
        refusal = DeleteAclsResponse.DeleteAclsFilterResult(error_code=error.code, error_message=client_message(error))
        return DeleteAclsResponse(filter_results=[refusal] * len(asked.filters))
    return DeleteAclsResponse(
        filter_results=[
            DeleteAclsResponse.DeleteAclsFilterResult(
                error_message=None, matching_acls=[result(acl, failures.get(acl.pattern)) for acl in sorted(found)]
            )
            for found in matches
        ]
    )


def result(acl: Acl, error: KafkaError | None) -> DeleteAclsResponse.DeleteAclsMatchingAcl:
    return DeleteAclsResponse.DeleteAclsMatchingAcl(
        error_code=error.code if error else NONE,
        error_message=client_message(error) if error else None,
        **acl_fields(acl),
    )
