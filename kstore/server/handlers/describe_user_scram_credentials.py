"""DescribeUserScramCredentials

API 50, version 0
KIP-554
Kafka: ScramImage.describe, DescribeUserScramCredentialsRequest.json
"""

from collections import Counter

from kstore._native.network.connection import Request
from kstore.cluster.access.users import MECHANISM_IDS, Credentials
from kstore.errors import DuplicateResourceError, KafkaError, ResourceNotFoundError
from kstore.protocol.messages.describe_user_scram_credentials import (
    DescribeUserScramCredentialsRequest,
    DescribeUserScramCredentialsResponse,
)
from kstore.server.access.actions import DESCRIBE_CLUSTER
from kstore.server.context import Context
from kstore.server.responses.respond import respond_later


def handle(context: Context, request: Request) -> object:
    asked = DescribeUserScramCredentialsRequest.decode(
        request.buffer, request.position, request.limit, request.api_version
    )
    return respond_later(context, request, describe(context, request, [user.name for user in asked.users or ()]))


async def describe(context: Context, request: Request, names: list[str]) -> DescribeUserScramCredentialsResponse:
    """Describes the SCRAM credentials of the users in `names`, or of all users if it is empty."""
    try:
        context.authorizer.require(request, DESCRIBE_CLUSTER)
        users = await context.users.read_all()
    except KafkaError as error:
        return DescribeUserScramCredentialsResponse(
            error_code=error.code, error_message=str(error), results=[refused("", error)] * len(names)
        )
    mentions = Counter(names or sorted(users))
    return DescribeUserScramCredentialsResponse(
        results=[result(name, users.get(name), count) for name, count in mentions.items()]
    )


def result(
    name: str, credentials: Credentials | None, mentions: int
) -> DescribeUserScramCredentialsResponse.DescribeUserScramCredentialsResult:
    if mentions > 1:
        return refused(name, DuplicateResourceError(f"user {name!r} is in the request {mentions} times"))
    if not credentials:
        return refused(name, ResourceNotFoundError(f"user {name!r} has no credential"))
    return DescribeUserScramCredentialsResponse.DescribeUserScramCredentialsResult(
        user=name,
        credential_infos=[
            DescribeUserScramCredentialsResponse.CredentialInfo(
                mechanism=MECHANISM_IDS[mechanism], iterations=credential.iterations
            )
            for mechanism, credential in credentials.items()
        ],
    )


def refused(name: str, error: KafkaError) -> DescribeUserScramCredentialsResponse.DescribeUserScramCredentialsResult:
    return DescribeUserScramCredentialsResponse.DescribeUserScramCredentialsResult(
        user=name, error_code=error.code, error_message=str(error)
    )
