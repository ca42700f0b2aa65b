"""DescribeUserScramCredentials

API 50, version 0
KIP-554
Kafka: ScramImage.describe, DescribeUserScramCredentialsRequest.json
"""

from collections import Counter
from functools import partial

from kstore.cluster.access.users import MECHANISM_IDS, Credentials
from kstore.errors import DuplicateResourceError, KafkaError, ResourceNotFoundError
from kstore.protocol.messages.describe_user_scram_credentials import (
    DescribeUserScramCredentialsRequest,
    DescribeUserScramCredentialsResponse,
)
from kstore.server.access.actions import DESCRIBE_CLUSTER
from kstore.server.connections.connection import Request
from kstore.server.context import Context
from kstore.server.responses.respond import respond, respond_after

UserResult = DescribeUserScramCredentialsResponse.DescribeUserScramCredentialsResult


def handle(context: Context, request: Request) -> object:
    asked = DescribeUserScramCredentialsRequest.decode(
        request.buffer, request.position, request.limit, request.api_version
    )
    names = [user.name for user in asked.users or ()]

    def refuse(error: KafkaError) -> DescribeUserScramCredentialsResponse:
        return DescribeUserScramCredentialsResponse(
            error_code=error.code, error_message=str(error), results=[refused("", error)] * len(names)
        )

    if denial := context.authorizer.denial(request, DESCRIBE_CLUSTER):
        return respond(request, refuse(denial))
    return respond_after(context, request, context.users.refresh(), partial(describe, context, request, names), refuse)


def describe(context: Context, request: Request, names: list[str]) -> DescribeUserScramCredentialsResponse:
    """Describes the SCRAM credentials of the users in `names`, or of all users if it is empty."""
    users = context.users.all()
    if names:
        results = [result(name, users.get(name), count) for name, count in Counter(names).items()]
        return DescribeUserScramCredentialsResponse(results=results)

    def encode() -> list[UserResult]:
        results = [result(name, users[name], 1) for name in sorted(users)]
        return DescribeUserScramCredentialsResponse.encoded(UserResult, results, request.api_version)

    return DescribeUserScramCredentialsResponse(results=context.kept_arrays.get(request, None, dict(users), encode))


def result(name: str, credentials: Credentials | None, mentions: int) -> UserResult:
    if mentions > 1:
        return refused(name, DuplicateResourceError(f"user {name!r} is in the request {mentions} times"))
    if not credentials:
        return refused(name, ResourceNotFoundError(f"user {name!r} has no credential"))
    return UserResult(
        user=name,
        credential_infos=[
            DescribeUserScramCredentialsResponse.CredentialInfo(
                mechanism=MECHANISM_IDS[mechanism], iterations=credential.iterations
            )
            for mechanism, credential in credentials.items()
        ],
    )


def refused(name: str, error: KafkaError) -> UserResult:
    return UserResult(user=name, error_code=error.code, error_message=str(error))
