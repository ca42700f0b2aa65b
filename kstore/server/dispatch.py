"""Calls the handler of each request, and turns its errors into responses.

`APIS` and `CLUSTER_APIS` name the handler modules, which are imported with their first request. `handle(context,
request)` returns the response frame (bytes or a list of parts), None for no response, or PENDING if
`request.complete(response)` follows.
"""

import logging
from collections.abc import Callable
from importlib import import_module

from kstore._native.network.connection import Request
from kstore._native.requests.dispatcher import RequestDispatcher
from kstore.errors import ClusterAuthorizationError, InvalidRequestError, UnsupportedVersionError
from kstore.protocol.api_keys import FETCH, PRODUCE, api_name
from kstore.protocol.messages import schema
from kstore.rate_limited_logger import RateLimitedLogger
from kstore.server.context import Context
from kstore.server.network.inter_broker_listener import require_broker
from kstore.server.network.old_clients import unsupported_version
from kstore.server.responses.failure import failure_response
from kstore.server.responses.respond import respond

log = logging.getLogger(__name__)
refusals = RateLimitedLogger(log)

Handler = Callable[[Context, Request], object]

# API key -> (handler module, lowest version, highest version) of all APIs of a single broker.
APIS: dict[int, tuple[str, int, int]] = {
    0: ("produce", 3, 12),
    1: ("fetch", 4, 18),
    2: ("list_offsets", 1, 11),
    3: ("metadata", 0, 13),
    8: ("offset_commit", 0, 10),
    9: ("offset_fetch", 0, 10),
    10: ("find_coordinator", 0, 6),
    11: ("join_group", 0, 9),
    12: ("heartbeat", 0, 4),
    13: ("leave_group", 0, 5),
    14: ("sync_group", 0, 5),
    15: ("describe_groups", 0, 6),
    16: ("list_groups", 0, 5),
    17: ("sasl_handshake", 0, 1),
    18: ("api_versions", 0, 4),
    19: ("create_topics", 0, 7),
    20: ("delete_topics", 0, 6),
    21: ("delete_records", 0, 2),
    22: ("init_producer_id", 0, 5),
    23: ("offset_for_leader_epoch", 0, 4),
    24: ("add_partitions_to_txn", 0, 5),
    25: ("add_offsets_to_txn", 0, 4),
    26: ("end_txn", 0, 5),
    27: ("write_txn_markers", 0, 2),
    28: ("txn_offset_commit", 0, 5),
    29: ("describe_acls", 0, 3),
    30: ("create_acls", 0, 3),
    31: ("delete_acls", 0, 3),
    32: ("describe_configs", 0, 4),
    33: ("alter_configs", 0, 2),
    34: ("alter_replica_log_dirs", 0, 2),
    35: ("describe_log_dirs", 0, 5),
    36: ("sasl_authenticate", 0, 2),
    37: ("create_partitions", 0, 3),
    38: ("create_delegation_token", 0, 3),
    39: ("renew_delegation_token", 0, 2),
    40: ("expire_delegation_token", 0, 2),
    41: ("describe_delegation_token", 0, 3),
    42: ("delete_groups", 0, 2),
    43: ("elect_leaders", 0, 2),
    44: ("incremental_alter_configs", 0, 1),
    45: ("alter_partition_reassignments", 0, 1),
    46: ("list_partition_reassignments", 0, 0),
    47: ("offset_delete", 0, 0),
    48: ("describe_client_quotas", 0, 1),
    49: ("alter_client_quotas", 0, 1),
    50: ("describe_user_scram_credentials", 0, 0),
    51: ("alter_user_scram_credentials", 0, 0),
    55: ("describe_quorum", 0, 2),
    57: ("update_features", 0, 2),
    60: ("describe_cluster", 0, 2),
    61: ("describe_producers", 0, 0),
    64: ("unregister_broker", 0, 0),
    65: ("describe_transactions", 0, 0),
    66: ("list_transactions", 0, 2),
    68: ("consumer_group_heartbeat", 0, 1),
    69: ("consumer_group_describe", 0, 1),
    74: ("list_config_resources", 0, 1),
    75: ("describe_topic_partitions", 0, 0),
}

# APIs of single brokers only. Kafka has them in KRaft mode, but not with ZooKeeper.
KRAFT_APIS = frozenset((55, 64, 74))

# Requests between the brokers of a cluster.
CLUSTER_APIS: dict[int, tuple[str, int, int]] = {
    4: ("leader_and_isr", 7, 7),
    5: ("stop_replica", 4, 4),
    6: ("update_metadata", 8, 8),
    7: ("controlled_shutdown", 3, 3),
    56: ("alter_partition", 2, 3),
    67: ("allocate_producer_ids", 0, 0),
}


def supported_apis(context: Context) -> dict[int, tuple[str, int, int]]:
    if context.cluster is None:
        return APIS
    return {key: api for key, api in APIS.items() if key not in KRAFT_APIS} | CLUSTER_APIS


def for_brokers_only(handler: Handler) -> Handler:
    """Accepts requests only from other brokers. Other clients get CLUSTER_AUTHORIZATION_FAILED."""

    def guarded(context: Context, request: Request) -> object:
        try:
            require_broker(context, request)
        except ClusterAuthorizationError as error:
            refusals.log(request.connection.peer[0], logging.WARNING, "%s:%d: %s", *request.connection.peer[:2], error)
            return respond(request, schema(request.api_key)[1](error_code=error.code))
        return handler(context, request)

    return guarded


class Dispatcher(RequestDispatcher):
    def load(self, api_key: int) -> tuple[Handler, int, int]:
        apis = supported_apis(self.context)
        if api_key not in apis:
            raise InvalidRequestError(f"{api_name(api_key)} is not an API that this broker speaks")
        module, lowest, highest = apis[api_key]
        handlers = import_module(f"kstore.server.handlers.{module}")
        # The two most frequent requests have a handler in Cython.
        handler = handlers.create_handler(self.context) if api_key in (PRODUCE, FETCH) else handlers.handle
        if api_key in CLUSTER_APIS:
            handler = for_brokers_only(handler)
        return handler, lowest, highest

    def unsupported_version(self, request: Request, lowest: int, highest: int) -> InvalidRequestError:
        return unsupported_version(request, lowest, highest)

    def on_failure(self, request: Request, error: Exception) -> bytes:
        if isinstance(error, UnsupportedVersionError):
            raise InvalidRequestError(str(error)) from error
        frame = failure_response(request, error, bytes(request.buffer[request.position : request.limit]))
        if frame is None:
            raise InvalidRequestError(f"internal error: {error}") from error
        return frame
