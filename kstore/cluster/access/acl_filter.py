"""Selects the ACLs to describe or delete (AclBindingFilter.java). None and ANY select every value."""

from typing import NamedTuple, Self

from kstore.cluster.access.acl import Acl, Operation, Pattern, PatternType, Permission, ResourceType
from kstore.model import JsonObject
from kstore.protocol.schema import MessageStruct


class AclFilter(NamedTuple):
    resource_type: ResourceType = ResourceType.ANY
    name: str | None = None
    pattern_type: PatternType = PatternType.ANY
    principal: str | None = None
    host: str | None = None
    operation: Operation = Operation.ANY
    permission: Permission = Permission.ANY

    @classmethod
    def from_request(cls, fields: MessageStruct) -> Self:
        """The filter of DescribeAcls, or one of DeleteAcls. Raises InvalidRequestError."""
        return cls(
            ResourceType.of(fields.resource_type_filter),
            fields.resource_name_filter,
            PatternType.of(fields.pattern_type_filter),
            fields.principal_filter,
            fields.host_filter,
            Operation.of(fields.operation),
            Permission.of(fields.permission_type),
        )

    @classmethod
    def of(cls, acl: Acl) -> Self:
        """The filter that matches only this ACL."""
        return cls(*acl.pattern, acl.principal, acl.host, acl.operation, acl.permission)

    def request_fields(self) -> JsonObject:
        return {
            "resource_type_filter": self.resource_type.value,
            "resource_name_filter": self.name,
            "pattern_type_filter": self.pattern_type.value,
            "principal_filter": self.principal,
            "host_filter": self.host,
            "operation": self.operation.value,
            "permission_type": self.permission.value,
        }

    def matches(self, acl: Acl) -> bool:
        return (
            self._matches_pattern(acl.pattern)
            and self.principal in (None, acl.principal)
            and self.host in (None, acl.host)
            and self.operation in (Operation.ANY, acl.operation)
            and self.permission in (Permission.ANY, acl.permission)
        )

    def _matches_pattern(self, pattern: Pattern) -> bool:
        if self.resource_type not in (ResourceType.ANY, pattern.resource_type):
            return False
        if self.pattern_type is PatternType.MATCH:
            return self.name is None or pattern.covers(self.name)
        return self.pattern_type in (PatternType.ANY, pattern.pattern_type) and self.name in (None, pattern.name)
