"""CreateAcls

API 30, versions 0-3
KIP-140, KIP-290 prefixes (1)
Kafka: AclApis.handleCreateAcls, CreateAclsRequest.json
"""

from kstore.cluster.access.acl import Acl
from kstore.cluster.access.networks import NETWORKS_FROM
from kstore.cluster.access.records import acl_from_fields
from kstore.errors import KafkaError, UnsupportedVersionError
from kstore.errors.frames import drop_frames
from kstore.errors.kafka_words import client_message
from kstore.protocol.messages.create_acls import CreateAclsRequest, CreateAclsResponse
from kstore.server.access.actions import ALTER_CLUSTER
from kstore.server.connections.connection import Request
from kstore.server.context import Context
from kstore.server.responses.respond import respond_later


def handle(context: Context, request: Request) -> object:
    asked = CreateAclsRequest.decode(request.buffer, request.position, request.limit, request.api_version)
    return respond_later(context, request, create(context, request, asked))


async def create(context: Context, request: Request, asked: CreateAclsRequest) -> CreateAclsResponse:
    try:
        context.authorizer.require(request, ALTER_CLUSTER)
        parsed = [parse(creation, context.topics.image.metadata_version) for creation in asked.creations]
        failures = await context.authorizer.acl_registry().add([each for each in parsed if isinstance(each, Acl)])
    except KafkaError as error:
        return CreateAclsResponse(results=[result(error)] * len(asked.creations))
    errors = [failures.get(each.pattern) if isinstance(each, Acl) else each for each in parsed]
    return CreateAclsResponse(results=[result(error) for error in errors])


def parse(creation: CreateAclsRequest.AclCreation, metadata_version: int) -> Acl | KafkaError:
    try:
        acl = acl_from_fields(creation, creation.resource_pattern_type)
        acl.check()
        if acl.has_network and metadata_version < NETWORKS_FROM:
            # An older Kafka in the cluster, or later on the directory, would ignore the ACL.
            raise UnsupportedVersionError(f"the host {acl.host} needs metadata.version {NETWORKS_FROM} (Kafka 4.4)")
    except KafkaError as error:
        return drop_frames(error)
    return acl


def result(error: KafkaError | None) -> CreateAclsResponse.AclCreationResult:
    if error is None:
        return CreateAclsResponse.AclCreationResult()
    return CreateAclsResponse.AclCreationResult(error_code=error.code, error_message=client_message(error))
