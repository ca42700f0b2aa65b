"""DescribeCluster

API 60, versions 0-2
KIP-700; KIP-919 endpoint type (1), KIP-1073 fenced brokers (2)
Kafka: KafkaApis.handleDescribeCluster, AuthHelper.computeDescribeClusterResponse, DescribeClusterRequest.json
"""

from kstore import __version__
from kstore.errors import NONE, ClusterAuthorizationError, MismatchedEndpointTypeError, UnsupportedEndpointTypeError
from kstore.protocol.messages.describe_cluster import DescribeClusterRequest, DescribeClusterResponse
from kstore.server.access.actions import DESCRIBE_CLUSTER
from kstore.server.connections.connection import Request
from kstore.server.context import Context
from kstore.server.responses.live_brokers import brokers
from kstore.server.responses.problems import find_problems
from kstore.server.responses.respond import ResponseSteps, respond, respond_in_slices

BROKERS = 1
CONTROLLERS = 2


def handle(context: Context, request: Request) -> object:
    asked = DescribeClusterRequest.decode(request.buffer, request.position, request.limit, request.api_version)
    if asked.endpoint_type == CONTROLLERS:
        refusal = "the request was sent to a broker, and asks for controllers"
        answer = DescribeClusterResponse(error_code=MismatchedEndpointTypeError.code, error_message=refusal)
    elif asked.endpoint_type != BROKERS:
        refusal = f"there is no endpoint type {asked.endpoint_type}"
        answer = DescribeClusterResponse(error_code=UnsupportedEndpointTypeError.code, error_message=refusal)
    else:
        answer = DescribeClusterResponse(
            endpoint_type=BROKERS,
            cluster_id=context.cluster_id,
            restore_id=context.restore_id,
            controller_id=context.backend.controller_id,
            brokers=[
                DescribeClusterResponse.DescribeClusterBroker(
                    broker_id=id, host=host, port=port, rack=rack, is_fenced=is_fenced
                )
                for is_fenced in sorted({False, asked.include_fenced_brokers})
                for id, host, port, rack in brokers(context, request, fenced=is_fenced)
            ],
            cluster_authorized_operations=context.authorizer.cluster_operations(
                request, is_asked=asked.include_cluster_authorized_operations
            ),
        )
        if asked.include_problems:
            return respond_in_slices(context, request, _with_problems(context, request, answer))
    return respond(request, answer)


def _with_problems(context: Context, request: Request, answer: DescribeClusterResponse) -> ResponseSteps:
    if context.authorizer.allows(request, DESCRIBE_CLUSTER):
        answer.problems_status, answer.problems = NONE, (yield from find_problems(context))
        answer.release = __version__
        if (backup := context.backup) is not None:
            answer.backup_address = backup.address
            answer.backup_age_ms = round(1000 * backup.age_s) if backup.has_point else -1
        if context.tiering is not None:
            from kstore.server.remote.figures import describe

            answer.store_address, answer.archives = context.tiering.shared.calls.address.rstrip("/"), []
            for archive in context.tiering.archives:
                answer.archives += describe(archive)
                yield
    else:
        answer.problems_status = ClusterAuthorizationError.code
    answer.time_ms = context.clock.now_ms()
    return answer
