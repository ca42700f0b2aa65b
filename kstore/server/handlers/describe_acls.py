"""DescribeAcls

API 29, versions 0-3
KIP-140, KIP-290 prefixes (1)
Kafka: AclApis.handleDescribeAcls, DescribeAclsRequest.json
"""

from kstore.cluster.access.acl import Acl, Pattern
from kstore.cluster.access.acl_filter import AclFilter
from kstore.cluster.access.rules import group_by_pattern
from kstore.errors import KafkaError
from kstore.errors.kafka_words import client_message
from kstore.protocol.messages.describe_acls import DescribeAclsRequest, DescribeAclsResponse
from kstore.server.access.actions import DESCRIBE_CLUSTER
from kstore.server.connections.connection import Request
from kstore.server.context import Context
from kstore.server.responses.respond import respond


def handle(context: Context, request: Request) -> object:
    asked = DescribeAclsRequest.decode(request.buffer, request.position, request.limit, request.api_version)
    try:
        context.authorizer.require(request, DESCRIBE_CLUSTER)
        rules = context.authorizer.acl_registry("No Authorizer is configured on the broker").rules
        wanted = AclFilter.from_request(asked)
    except KafkaError as error:
        return respond(request, DescribeAclsResponse(error_code=error.code, error_message=client_message(error)))

    def encode() -> list[DescribeAclsResponse.DescribeAclsResource]:
        found = [describe(*each) for each in group_by_pattern(rules.matching(wanted)).items()]
        return DescribeAclsResponse.encoded(DescribeAclsResponse.DescribeAclsResource, found, request.api_version)

    resources = context.kept_arrays.get(request, wanted, rules.version, encode)
    return respond(request, DescribeAclsResponse(resources=resources))


def describe(pattern: Pattern, acls: set[Acl]) -> DescribeAclsResponse.DescribeAclsResource:
    return DescribeAclsResponse.DescribeAclsResource(
        resource_type=pattern.resource_type.value,
        resource_name=pattern.name,
        pattern_type=pattern.pattern_type.value,
        acls=[
            DescribeAclsResponse.AclDescription(
                principal=acl.principal,
                host=acl.host,
                operation=acl.operation.value,
                permission_type=acl.permission.value,
            )
            for acl in sorted(acls)
        ],
    )
