"""Builds responses with an error code in the place where Kafka has it."""

from functools import cache

from kstore.errors.names import error_codes
from kstore.model import ZERO_UUID
from kstore.protocol.api_keys import Api
from kstore.protocol.error_responses.targets import Target, key_of, targets_of
from kstore.protocol.messages import schema
from kstore.protocol.messages.offset_fetch import OffsetFetchResponse
from kstore.protocol.schema import Field, Message, MessageStruct, parse_table, within

# Fetch and Metadata report only these errors for the whole request, and all others for partitions or topics.
WHOLE_REQUEST_ERRORS = {
    Api.FETCH: error_codes("FETCH_SESSION_ID_NOT_FOUND", "INVALID_FETCH_SESSION_EPOCH", "FETCH_SESSION_TOPIC_ID_ERROR"),
    Api.METADATA: frozenset(),
}
# Fields that are -1 beside an error, although their default is 0.
UNKNOWN_AFTER_ERROR = ("base_offset", "committed_offset", "high_watermark", "low_watermark", "node_id", "port")
# Keys that a request has left out, such as the name beside a topic id.
ABSENT = (None, "", ZERO_UUID)
# The time to build a response grows with the square of its results.
MAX_TARGETS = 2000


def error_response(api_key: int, version: int, body: bytes | None, code: int) -> Message | None:
    """The response in which everything has the error. None if it has no place for it, or if that needs the `body` of
    the request, which is missing. Raises InvalidRequestError."""
    request_kind, kind = schema(api_key)
    if _has_error_code(api_key, version) and api_key != Api.METADATA:
        response = kind()
        _set_error(response, code)
        return response
    if body is None:
        return None
    request: MessageStruct = request_kind.decode(body, 0, len(body), version)
    targets = targets_of(request)
    if api_key == Api.OFFSET_FETCH and request.groups:
        return whole_request_error(request, version, code)
    if not 0 < len(targets) <= MAX_TARGETS or (api_key == Api.PRODUCE and request.acks == 0):
        return None
    response = kind()
    for target in targets:
        add_error(response, target, code)
    return response


def whole_request_error(request: MessageStruct, version: int, code: int) -> Message | None:
    """The response with one error for the whole request. None if the error belongs to its targets."""
    api_key = type(request).api_key
    kind = schema(api_key)[1]
    if api_key == Api.OFFSET_FETCH and request.groups:
        group = OffsetFetchResponse.OffsetFetchResponseGroup
        return OffsetFetchResponse(groups=[group(group_id=each.group_id, error_code=code) for each in request.groups])
    if not _has_error_code(api_key, version) or code not in WHOLE_REQUEST_ERRORS.get(api_key, (code,)):
        return None
    response = kind()
    _set_error(response, code)
    return response


def _has_error_code(api_key: int, version: int) -> bool:
    field = _fields(api_key).get((schema(api_key)[1].__name__, "error_code"))
    return field is not None and within(version, field.versions)


def add_error(response: Message, target: Target, code: int) -> None:
    """Replaces the result of one target by an error, or adds it."""
    parent: MessageStruct = response
    for depth, (level, element) in enumerate(zip(target.layout, target.elements, strict=True), 1):
        keys = {to: key_of(element, field) for field, to in level.keys.items() if key_of(element, field) not in ABSENT}
        results = getattr(parent, level.response_list)
        struct = _fields(response.api_key)[type(parent).__name__, level.response_list].type
        new = getattr(type(response), struct)(**keys)
        position = _find(results, keys)
        if position is None:
            position = len(results)
            results.append(new)
        elif depth == len(target.layout):
            results[position] = new
        parent = results[position]
    _set_error(parent, code)


def _find(results: list[MessageStruct], keys: dict[str, object]) -> int | None:
    """Results without keys, such as those of CreateAcls, are told apart only by their order."""
    for position, result in enumerate(results):
        if keys and all(getattr(result, field) == value for field, value in keys.items()):
            return position
    return None


def _set_error(result: MessageStruct, code: int) -> None:
    setattr(result, "error_code" if hasattr(result, "error_code") else "partition_error_code", code)
    for field in UNKNOWN_AFTER_ERROR:
        if hasattr(result, field):
            setattr(result, field, -1)


@cache
def _fields(api_key: int) -> dict[tuple[str, str], Field]:
    """(class name, field name) -> the field of the response."""
    kind = schema(api_key)[1]
    top, structs = parse_table(kind.TABLE)
    return {(name, field.name): field for name, fields in (structs | {kind.__name__: top}).items() for field in fields}
