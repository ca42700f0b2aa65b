"""Builds responses with an error code in the place where Kafka has it."""

from functools import cache

from kstore.error_names import error_codes
from kstore.model import ZERO_UUID
from kstore.protocol.api_keys import FETCH, METADATA, OFFSET_FETCH
from kstore.protocol.messages import schema
from kstore.protocol.schema import Field, Message, MessageStruct, parse_table, within
from kstore.testing.faults.targets import DecodedRequest, Target, key_of

# Fetch and Metadata report only these errors for the whole request, and all others for partitions or topics.
WHOLE_REQUEST_ERRORS = {
    FETCH: error_codes("FETCH_SESSION_ID_NOT_FOUND", "INVALID_FETCH_SESSION_EPOCH", "FETCH_SESSION_TOPIC_ID_ERROR"),
    METADATA: frozenset(),
}
# Fields that are -1 beside an error, although their default is 0.
UNKNOWN_AFTER_ERROR = ("base_offset", "committed_offset", "high_watermark", "low_watermark", "node_id", "port")
# Keys that a request has left out, such as the name beside a topic id.
ABSENT = (None, "", ZERO_UUID)


def whole_request_error(request: DecodedRequest, code: int) -> Message | None:
    """The response with one error for the whole request. None if the error belongs to its targets."""
    api_key = request.header.api_key
    kind = schema(api_key)[1]
    if api_key == OFFSET_FETCH and request.body.groups:
        groups = request.body.groups
        return kind(groups=[kind.OffsetFetchResponseGroup(group_id=each.group_id, error_code=code) for each in groups])
    field = _fields(api_key).get((kind.__name__, "error_code"))
    if field is None or not within(request.header.api_version, field.versions):
        return None
    if api_key in WHOLE_REQUEST_ERRORS and code not in WHOLE_REQUEST_ERRORS[api_key]:
        return None
    response = kind()
    _set_error(response, code)
    return response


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
