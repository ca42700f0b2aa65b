"""Keeps a broker from accepting writes after another one has replaced it. Its clients can still read all records."""

from collections.abc import Callable

from kstore.errors import InvalidRequestError, PolicyViolationError
from kstore.protocol.api_keys import Api
from kstore.protocol.error_responses.building import error_response
from kstore.protocol.messages.produce import ProduceResponse
from kstore.server.backup_process import BackupProcess
from kstore.server.connections.connection import Request
from kstore.server.context import Context
from kstore.server.dispatch import Dispatcher
from kstore.server.dispatch_core import Gate
from kstore.server.responses.respond import respond

# EndTxn stays possible, because readers wait for the end of an open transaction.
WRITES = frozenset(
    (
        Api.PRODUCE,
        Api.OFFSET_COMMIT,
        Api.TXN_OFFSET_COMMIT,
        Api.OFFSET_DELETE,
        Api.DELETE_GROUPS,
        Api.SHARE_FETCH,
        Api.SHARE_ACKNOWLEDGE,
        Api.ALTER_SHARE_GROUP_OFFSETS,
        Api.DELETE_SHARE_GROUP_OFFSETS,
        Api.CREATE_TOPICS,
        Api.CREATE_PARTITIONS,
        Api.DELETE_TOPICS,
        Api.DELETE_RECORDS,
        Api.ALTER_CONFIGS,
        Api.INCREMENTAL_ALTER_CONFIGS,
        Api.CREATE_ACLS,
        Api.DELETE_ACLS,
        Api.ALTER_CLIENT_QUOTAS,
        Api.ALTER_USER_SCRAM_CREDENTIALS,
    )
)


def new_guarded_dispatcher(backup: BackupProcess, context: Context) -> Callable[[Request], object]:
    dispatch = Dispatcher(context)

    def refuse_writes(request: Request) -> object:
        if request.api_key not in WRITES:
            return dispatch(request)
        body = bytes(request.buffer[request.position : request.limit])
        # Clients do not repeat a request after this error, so they fail at once instead of waiting.
        if (response := error_response(request.api_key, request.api_version, body, PolicyViolationError.code)) is None:
            raise InvalidRequestError(f"{backup.replacement}")
        if isinstance(response, ProduceResponse):
            for partition in (each for topic in response.responses for each in topic.partition_responses):
                partition.error_message = backup.replacement
        return respond(request, response)

    gate = Gate(dispatch, refuse_writes)

    def follow_backup() -> None:
        gate.is_open = backup.replacement is None

    backup.on_replaced = follow_backup
    gate.is_open = True
    if backup.replacement is not None:
        follow_backup()
    return gate
