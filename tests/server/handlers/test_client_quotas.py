"""AlterClientQuotas and DescribeClientQuotas."""

from collections.abc import Iterator
from typing import Any

import pytest

from tests.fix_broker import Broker, Client, StartBroker
from tests.server.quotas.cases import INVALID, INVALID_REQUEST, SELECTIONS, STORED, WITHOUT_CHANGE
from tests.server.quotas.requests import alter, describe, entry, set_quota


@pytest.fixture(scope="module")
def admin(broker: Broker) -> Iterator[Client]:
    with Client(broker.port) as client:
        for entity, values in STORED.items():
            set_quota(client, entity, **values)
        yield client


@pytest.mark.parametrize(("selection", "strict"), SELECTIONS)
def test_filter_selects_entities(admin: Client, selection: str, strict: bool) -> None:
    wanted = SELECTIONS[selection, strict]
    for version in (0, 1):
        found = describe(admin, selection, strict=strict, version=version)
        assert found == (wanted if isinstance(wanted, int) else {entity: STORED[entity] for entity in wanted})


@pytest.mark.parametrize(
    "invalid",
    [*INVALID, entry("user=ada", producer_byte_rate=float("nan")), entry("user", request_percentage=float("inf"))],
)
def test_invalid_entry_changes_nothing(admin: Client, invalid: dict[str, Any]) -> None:
    for validate_only in (False, True):
        assert list(alter(admin, invalid, validate_only=validate_only).values()) == [INVALID_REQUEST]
    assert describe(admin) == STORED


@pytest.mark.parametrize("harmless", WITHOUT_CHANGE)
def test_entry_without_a_change_succeeds(admin: Client, harmless: dict[str, Any]) -> None:
    assert list(alter(admin, harmless, version=0).values()) == [0]
    assert describe(admin) == STORED


def test_validate_only_changes_nothing(admin: Client) -> None:
    entries = entry("user=bob", producer_byte_rate=1), entry("ip=localhost", connection_creation_rate=1)
    assert alter(admin, *entries, validate_only=True) == {"user=bob": 0, "ip=localhost": 0}
    assert describe(admin) == STORED


def test_refused_entities_do_not_keep_others_from_their_change(start_broker: StartBroker) -> None:
    client = start_broker().connect()
    twice = entry("user=ada client-id=app", producer_byte_rate=1), entry("client-id=app user=ada", consumer_byte_rate=1)
    codes = alter(client, entry("user=eve", speed=1), *twice, entry("user=bob", producer_byte_rate=7))
    assert codes == {"user=eve": INVALID_REQUEST, "user=ada client-id=app": INVALID_REQUEST, "user=bob": 0}
    assert describe(client) == {"user=bob": {"producer_byte_rate": 7}}
