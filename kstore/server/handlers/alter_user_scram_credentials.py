"""AlterUserScramCredentials

API 51, version 0
KIP-554
Kafka: ScramControlManager.alterCredentials, AlterUserScramCredentialsRequest.json

The changes of one user succeed or fail together. Unlike in Kafka, every broker of a cluster accepts them, and a single
broker accepts both mechanisms of a user in one request.
"""

from itertools import batched

from kstore.cluster.access.users import MECHANISMS, CredentialChanges
from kstore.errors import DuplicateResourceError, KafkaError, RequestTimedOutError, UnsupportedSaslMechanismError
from kstore.errors.frames import drop_frames
from kstore.protocol.messages.alter_user_scram_credentials import (
    AlterUserScramCredentialsRequest,
    AlterUserScramCredentialsResponse,
)
from kstore.security.scram_credential import ScramCredential
from kstore.server.access.actions import ALTER_CLUSTER
from kstore.server.connections.connection import Request
from kstore.server.context import Context
from kstore.server.responses.respond import respond_later
from kstore.server.time_slices import TimeSlices

type Entry = (
    AlterUserScramCredentialsRequest.ScramCredentialDeletion | AlterUserScramCredentialsRequest.ScramCredentialUpsertion
)
Result = AlterUserScramCredentialsResponse.AlterUserScramCredentialsResult

# The users of one change of the registry. They keep the event loop busy for about two milliseconds.
USERS_AT_ONCE = 100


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
    refusal = context.authorizer.denial(request, ALTER_CLUSTER)
    slices = TimeSlices()
    results = []
    for some in map(dict, batched(entries_by_user.items(), USERS_AT_ONCE)):
        errors = dict.fromkeys(some, refusal) if refusal is not None else await change(context, some)
        results += [result_of(user, errors.get(user)) for user in some]
        # After a timeout the remaining users are refused too, because each portion would wait as long.
        refusal = refusal or next((each for each in errors.values() if isinstance(each, RequestTimedOutError)), None)
        await slices.give_way()
    return AlterUserScramCredentialsResponse(results=results)


async def change(context: Context, entries_by_user: dict[str, list[Entry]]) -> dict[str, KafkaError]:
    """Returns the errors of the users whose changes have failed."""
    changes, errors = {}, dict[str, KafkaError]()
    for user, entries in entries_by_user.items():
        try:
            changes[user] = changes_of(entries)
        except KafkaError as error:
            errors[user] = drop_frames(error)
    try:
        errors |= await context.users.change(changes)
    except KafkaError as error:
        errors |= dict.fromkeys(changes, drop_frames(error))
    return errors


def result_of(user: str, error: KafkaError | None) -> Result:
    if error is None:
        return Result(user=user, error_message=None)
    return Result(user=user, error_code=error.code, error_message=str(error))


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
