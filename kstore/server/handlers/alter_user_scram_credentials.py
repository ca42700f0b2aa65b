"""AlterUserScramCredentials

API 51, version 0
KIP-554
Kafka: ScramControlManager.alterCredentials, AlterUserScramCredentialsRequest.json

The changes of one user succeed or fail together. Unlike in Kafka, every broker of a cluster accepts them, and a single
broker accepts both mechanisms of a user in one request.
"""

from kstore._native.network.connection import Request
from kstore.cluster.access.users import MECHANISMS, CredentialChanges
from kstore.errors import DuplicateResourceError, KafkaError, RequestTimedOutError, UnsupportedSaslMechanismError
from kstore.protocol.messages.alter_user_scram_credentials import (
    AlterUserScramCredentialsRequest,
    AlterUserScramCredentialsResponse,
)
from kstore.security.scram_credential import ScramCredential
from kstore.server.access.actions import ALTER_CLUSTER
from kstore.server.context import Context
from kstore.server.responses.respond import respond_later

Entry = (
    AlterUserScramCredentialsRequest.ScramCredentialDeletion | AlterUserScramCredentialsRequest.ScramCredentialUpsertion
)


def handle(context: Context, request: Request) -> object:
    asked = AlterUserScramCredentialsRequest.decode(
        request.buffer, request.position, request.limit, request.api_version
    )
    return respond_later(context, request, alter(context, request, asked))


async def alter(
    context: Context, request: Request, asked: AlterUserScramCredentialsRequest
) -> AlterUserScramCredentialsResponse:
    entries_by_user: dict[str, list[Entry]] = {}
    asked_entries: list[Entry] = [*asked.deletions, *asked.upsertions]
    for entry in asked_entries:
        entries_by_user.setdefault(entry.name, []).append(entry)
    results = []
    refusal = context.authorizer.denial(request, ALTER_CLUSTER)
    for user, entries in entries_by_user.items():
        result = AlterUserScramCredentialsResponse.AlterUserScramCredentialsResult(user=user, error_message=None)
        try:
            if refusal is not None:
                raise refusal.with_traceback(None)
            await context.users.change(user, changes_of(entries))
        except KafkaError as error:
            result.error_code, result.error_message = error.code, str(error)
            if isinstance(error, RequestTimedOutError):
                refusal = error  # refuse the remaining users too, because each would wait as long
        results.append(result)
    return AlterUserScramCredentialsResponse(results=results)


def changes_of(entries: list[Entry]) -> CredentialChanges:
    """The deletions and upsertions of one user. Raises KafkaError."""
    changes: dict[str, ScramCredential | None] = {}
    for entry in entries:
        mechanism = MECHANISMS.get(entry.mechanism)
        if mechanism is None:
            raise UnsupportedSaslMechanismError(f"there is no SCRAM mechanism {entry.mechanism}")
        if mechanism in changes:
            raise DuplicateResourceError(f"the request changes the user's credential for {mechanism} twice")
        if isinstance(entry, AlterUserScramCredentialsRequest.ScramCredentialDeletion):
            changes[mechanism] = None
        else:
            changes[mechanism] = ScramCredential.from_salted_password(
                mechanism, entry.salted_password, entry.salt, entry.iterations
            )
    return changes
