"""Every valid request gets a response, because after a closed connection the client would only retry it."""

import random

import pytest

from kstore.protocol.api_keys import Api
from kstore.protocol.messages import schema
from kstore.server.apis import APIS
from tests.fix_broker import Broker
from tests.protocol.values import random_message
from tests.server.access.requests import ask

PRODUCE = 0
SEEDS = 10


@pytest.mark.parametrize("api_key", sorted(APIS), ids=lambda api_key: APIS[api_key].handler)
def test_a_request_with_any_values_is_answered(broker: Broker, api_key: int) -> None:
    _, lowest, highest = APIS[api_key]
    for version in range(lowest, highest + 1):
        for seed in range(SEEDS):
            dice = random.Random(f"{api_key}/{version}/{seed}")
            request = random_message(schema(api_key)[0], version, dice)
            if api_key == PRODUCE:
                request.acks = dice.choice((-1, 1, 7))  # with 0 there is no answer to a produce
            with broker.connect() as client:
                client.ask(request, version)


def test_version_that_the_back_end_gains_is_served(start_broker, monkeypatch):
    """As after an upgrade of the controllers."""
    with start_broker().connect() as client:
        with monkeypatch.context() as patch:
            patch.setitem(APIS, Api.LIST_GROUPS, APIS[Api.LIST_GROUPS]._replace(highest=0))
            assert ask(client, "ListGroups", 0).groups == []
        assert ask(client, "ListGroups", 1).groups == []
