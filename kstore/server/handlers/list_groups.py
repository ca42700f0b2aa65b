"""ListGroups

API 16, versions 0-5
KIP-518 by state (4), KIP-848 by type (5)
Kafka: KafkaApis.handleListGroupsRequest, GroupCoordinator.handleListGroups, ListGroupsRequest.json
"""

from kstore.common.steps import Steps
from kstore.coordinator.group.results import ListedGroup
from kstore.errors import NONE, KafkaError
from kstore.protocol.messages.list_groups import ListGroupsRequest, ListGroupsResponse
from kstore.protocol.schema import as_structs
from kstore.server.access.actions import DESCRIBE_CLUSTER, DESCRIBE_GROUP
from kstore.server.connections.connection import Request
from kstore.server.context import Context
from kstore.server.responses.respond import respond_in_slices


def handle(context: Context, request: Request) -> object:
    asked = ListGroupsRequest.decode(request.buffer, request.position, request.limit, request.api_version)
    return respond_in_slices(context, request, answer(context, request, asked))


def answer(context: Context, request: Request, asked: ListGroupsRequest) -> Steps[ListGroupsResponse]:
    groups: list[ListedGroup] = []
    error_code = NONE
    authorizer = context.authorizer
    may_see_all = authorizer.allows(request, DESCRIBE_CLUSTER)
    for found in context.groups.listed(asked.states_filter, asked.types_filter):
        if isinstance(found, KafkaError):
            error_code = found.code  # The groups of the other shards are still listed.
        elif may_see_all:
            groups += found
        else:
            groups += (each for each in found if authorizer.allows(request, DESCRIBE_GROUP, each.group_id))
        yield
    return ListGroupsResponse(error_code=error_code, groups=as_structs(ListGroupsResponse.ListedGroup, groups))
