"""Creates ACLs, and converts those that a broker describes."""

from collections.abc import Iterable, Sequence

from kstore.cli.clients.cluster_client import ClusterClient
from kstore.cli.clients.refusals import HasError
from kstore.cluster.access.acl import (
    Acl,
    Operation,
    Pattern,
    PatternType,
    Permission,
    ResourceType,
)
from kstore.protocol.messages.create_acls import CreateAclsRequest
from kstore.protocol.messages.describe_acls import DescribeAclsResponse

VERSION = 1


def acls_of(resource: DescribeAclsResponse.DescribeAclsResource) -> list[Acl]:
    pattern = Pattern(ResourceType(resource.resource_type), resource.resource_name, PatternType(resource.pattern_type))
    return [
        Acl(pattern, each.principal, each.host, Operation(each.operation), Permission(each.permission_type))
        for each in resource.acls
    ]


def create(client: ClusterClient, acls: Iterable[Acl]) -> Sequence[HasError]:
    from kstore.cluster.access.records import acl_fields

    creations = [CreateAclsRequest.AclCreation(**acl_fields(acl, "resource_pattern_type")) for acl in acls]
    return client.send(CreateAclsRequest(creations=creations), VERSION).results


def rows_of(acls: Iterable[Acl]) -> list[dict[str, str]]:
    return [
        {
            "resource": acl.pattern.resource_type.label,
            "pattern": acl.pattern.pattern_type.label,
            "name": acl.pattern.name,
            "principal": acl.principal,
            "host": acl.host,
            "operation": acl.operation.label,
            "permission": acl.permission.label,
        }
        for acl in sorted(set(acls))
    ]
