"""Refuses markers that arrive on a connection which their coordinator has given up.

The coordinator has sent them again on a later connection, so the producer may have begun its next transaction. Before
transaction version 2 a late marker would end that one. A kstore coordinator numbers its connections in the client id.
"""

import re

from kstore.errors import NotLeaderOrFollowerError

_CLIENT_ID = r"broker-(\d{1,10})-transactions-(\d{1,19})-(\d{1,19})"


def client_id_of(broker_id: int, broker_epoch: int, number: int) -> str:
    return f"broker-{broker_id}-transactions-{broker_epoch}-{number}"


class MarkerConnections:
    def __init__(self) -> None:
        # Broker id -> broker epoch and number of its latest connection with markers.
        self._latest: dict[int, tuple[int, int]] = {}

    def refusal(self, client_id: str | None) -> NotLeaderOrFollowerError | None:
        """Notes the connection of a request. Returns the error for its markers if it is not the latest."""
        found = re.fullmatch(_CLIENT_ID, client_id or "")
        if found is None:
            return None
        broker_id, broker_epoch, number = map(int, found.groups())
        if (broker_epoch, number) < self._latest.get(broker_id, (0, 0)):
            return NotLeaderOrFollowerError(f"broker {broker_id} has a later connection than {client_id}")
        self._latest[broker_id] = (broker_epoch, number)
        return None
