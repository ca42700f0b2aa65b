"""Requests for quotas. An entity is text: `user=ada client-id` is the user ada with the default client id."""

from collections.abc import Mapping
from typing import Any

from tests.fix_broker import Client, batch, produce_request
from tests.server.access.requests import ask

MATCH_NAME, MATCH_DEFAULT, MATCH_ANY = 0, 1, 2

Quotas = dict[str, dict[str, float]]


def entry(entity: str, /, **values: float | None) -> dict[str, Any]:
    """An entry of AlterClientQuotas. None removes a key."""
    parts = [word.partition("=") for word in entity.split()]
    return {
        "entity": [{"entity_type": kind, "entity_name": name if equals else None} for kind, equals, name in parts],
        "ops": [{"key": key, "value": value or 0.0, "remove": value is None} for key, value in values.items()],
    }


def entity_text(parts: list[Any]) -> str:
    words = [each.entity_type + ("" if each.entity_name is None else f"={each.entity_name}") for each in parts]
    return " ".join(sorted(words, reverse=True))


def alter(client: Client, *entries: Mapping[str, Any], version: int = 1, validate_only: bool = False) -> dict[str, int]:
    """Entity -> error code."""
    response = ask(client, "AlterClientQuotas", version, entries=list(entries), validate_only=validate_only)
    return {entity_text(each.entity): each.error_code for each in response.entries}


def set_quota(client: Client, entity: str, /, **values: float | None) -> None:
    assert alter(client, entry(entity, **values)) == {entity: 0}


def describe(client: Client, selection: str = "", *, strict: bool = False, version: int = 1) -> Quotas | int:
    """The selected quotas, or the error code. In `selection`, the name `*` matches all names and the default."""
    components = [
        {"entity_type": kind, "match_type": MATCH_NAME, "match": name}
        if equals and name != "*"
        else {"entity_type": kind, "match_type": MATCH_ANY if equals else MATCH_DEFAULT, "match": None}
        for kind, equals, name in (word.partition("=") for word in selection.split())
    ]
    response = ask(client, "DescribeClientQuotas", version, components=components, strict=strict)
    return response.error_code or {
        entity_text(each.entity): {value.key: value.value for value in each.values} for each in response.entries
    }


def produce_delay_ms(client: Client, topic: str, size: int) -> int:
    """Writes one record of this size, and returns the throttle time."""
    response = client.ask(produce_request({(topic, 0): batch(bytes(size))}), 9)
    assert response.responses[0].partition_responses[0].error_code == 0
    delay_ms: int = response.throttle_time_ms
    return delay_ms
