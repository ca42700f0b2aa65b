"""Tells request handlers whether a client may perform an action, and logs denials (AuthHelper.scala).

Without `authorizer.class.name` everything is allowed. The resource name can be left out for actions on the cluster.
"""

import logging
import zlib
from collections.abc import Iterable, Sequence

from kstore.cluster.access.acl import CLUSTER_NAME, Action, ResourceType, java_address
from kstore.common.rate_limited_logger import RateLimitedLogger
from kstore.errors import (
    ClusterAuthorizationError,
    GroupAuthorizationError,
    KafkaError,
    SecurityDisabledError,
    TopicAuthorizationError,
    TransactionalIdAuthorizationError,
)
from kstore.errors.kafka_words import worded
from kstore.protocol.api_keys import api_name
from kstore.server.access.actions import CLUSTER_ACTIONS, CREATE_ANY_TOPIC, CREATE_TOPIC, DESCRIBE_CLUSTER
from kstore.server.access.registries import AclRegistry
from kstore.server.connections.connection import Request

ERRORS: dict[ResourceType, type[KafkaError]] = {
    ResourceType.TOPIC: TopicAuthorizationError,
    ResourceType.GROUP: GroupAuthorizationError,
    ResourceType.CLUSTER: ClusterAuthorizationError,
    ResourceType.TRANSACTIONAL_ID: TransactionalIdAuthorizationError,
}

# Name and wording are Kafka's, because operators search for them (AclAuthorizer.logAuditMessage).
LOGGER_NAME = "kafka.authorizer.logger"
DENIED = (
    "Principal = %s is Denied Operation = %s from host = %s on resource = %s:LITERAL:%s for request = %s"
    " with resourceRefCount = 1"
)
LOGGED_CHARACTERS = 255
# A client's denials are hashed into this many subjects of the rate limit, so that it cannot flood the log by varying
# the resource names.
SUBJECTS_PER_CLIENT = 61

OPERATIONS_NOT_ASKED = -(2**31)


class Authorizer:
    def __init__(self, registry: AclRegistry | None = None) -> None:
        self.is_enabled = registry is not None
        self._registry = registry
        self._log = RateLimitedLogger(logging.getLogger(LOGGER_NAME))

    def acl_registry(self, kafka_words: str = "No Authorizer is configured.") -> AclRegistry:
        """The registry of the ACLs. Raises SecurityDisabledError if no authorizer is configured."""
        if self._registry is None:
            raise worded(SecurityDisabledError("no authorizer is configured on the broker"), kafka_words)
        return self._registry

    def allows(self, request: Request, action: Action, name: str = CLUSTER_NAME) -> bool:
        """True if the client may perform the action.

        Logs nothing. For filtering lists, and for permissions that have an alternative.
        """
        if self._registry is None:
            return True
        connection = request.connection
        return self._registry.rules.allows(connection.principal, java_address(connection.peer[0]), action, name)

    def allowed(self, request: Request, action: Action, names: Iterable[str]) -> list[str]:
        """The names for which `allows` is true."""
        if self._registry is None:
            return list(names)
        connection = request.connection
        return self._registry.rules.allowed(connection.principal, java_address(connection.peer[0]), action, names)

    def allows_some(self, request: Request, action: Action) -> bool:
        """True if the action is allowed on at least one resource."""
        if self._registry is None:
            return True
        connection = request.connection
        return self._registry.rules.allows_some(connection.principal, java_address(connection.peer[0]), action)

    def denial(self, request: Request, action: Action, name: str = CLUSTER_NAME) -> KafkaError | None:
        """The error for the response, or None if the action is allowed. A denial is logged."""
        return (
            None if self._registry is None or self.allows(request, action, name) else self._deny(request, action, name)
        )

    def _deny(self, request: Request, action: Action, name: str) -> KafkaError:
        self._log_denial(request, action, name)
        # The message has no name, because a client that asked by topic id must not learn it.
        operation, resource_type = action
        return ERRORS[resource_type](f"authorization failed: {operation.label} on this {resource_type.label} is denied")

    def denials(self, request: Request, action: Action, names: Iterable[str]) -> dict[str, KafkaError]:
        """The errors of the resources on which the action is denied."""
        if self._registry is None:
            return {}
        distinct = dict.fromkeys(names)
        if len(self.allowed(request, action, distinct)) == len(distinct):
            return {}
        return {name: error for name in distinct if (error := self.denial(request, action, name))}

    def creation_denial(self, request: Request, topic: str) -> KafkaError | None:
        """The error if the client may not create the topic, else None.

        A new topic needs Create on the cluster or on its name (KIP-277).
        """
        return None if self.allows(request, CREATE_ANY_TOPIC) else self.denial(request, CREATE_TOPIC, topic)

    def require(self, request: Request, action: Action, name: str = CLUSTER_NAME) -> None:
        """Raises the error of `denial`."""
        if not self.allows(request, action, name):
            raise self._deny(request, action, name)

    def require_all(self, request: Request, action: Action, names: Sequence[str]) -> None:
        """Raises the error of `denial` for the first name that has one."""
        if self._registry is not None and names and len(self.allowed(request, action, names)) < len(names):
            for name in names:
                self.require(request, action, name)

    def operations(self, request: Request, actions: Iterable[Action], name: str) -> int:
        """The field `authorizedOperations`: one bit for each allowed operation (KIP-430)."""
        if self._registry is not None:
            connection, allows = request.connection, self._registry.rules.allows
            principal, host = connection.principal, java_address(connection.peer[0])
            actions = [action for action in actions if allows(principal, host, action, name)]
        return sum([1 << action.operation for action in actions])

    def cluster_operations(self, request: Request, *, is_asked: bool) -> int:
        if not is_asked:
            return OPERATIONS_NOT_ASKED
        return 0 if self.denial(request, DESCRIBE_CLUSTER) else self.operations(request, CLUSTER_ACTIONS, CLUSTER_NAME)

    def _log_denial(self, request: Request, action: Action, name: str) -> None:
        facts = (
            _printable(request.connection.principal),
            action.operation.label,
            java_address(request.connection.peer[0]),
            action.resource_type.label,
            _printable(name),
            api_name(request.api_key),
        )
        host, _ = request.connection.peer
        subject = (request.connection.principal, host, zlib.crc32(repr(facts).encode()) % SUBJECTS_PER_CLIENT)
        self._log.log(subject, logging.INFO, DENIED, *facts)


def _printable(text: str) -> str:
    """Shortens and escapes a client's text, so that it cannot start a line of the log."""
    shown = text[:LOGGED_CHARACTERS]
    return shown if shown.isprintable() else repr(shown)
