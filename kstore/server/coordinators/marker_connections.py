"""Refuses markers that arrive on a connection which their coordinator has given up.

The coordinator has sent them again on a later connection, so the producer may have begun its next transaction. Before
transaction version 2 a late marker would end that one. A kstore coordinator numbers its connections in the client id.
"""

from kstore.errors import NotLeaderOrFollowerError
from kstore.replica.peer_questions import MARKER_CLIENT


class MarkerConnections:
    def __init__(self) -> None:
        # Broker id -> broker epoch and number of its latest connection with markers.
        self._latest: dict[int, tuple[int, int]] = {}

    def refusal(self, client_id: str | None) -> NotLeaderOrFollowerError | None:
        """Notes the connection of a request. Returns the error for its markers if it is not the latest."""
        found = MARKER_CLIENT.fullmatch(client_id or "")
        if found is None:
            return None
        broker_id, broker_epoch, number = map(int, found.groups())
        if (broker_epoch, number) < self._latest.get(broker_id, (0, 0)):
            return NotLeaderOrFollowerError(f"broker {broker_id} has a later connection than {client_id}")
        self._latest[broker_id] = (broker_epoch, number)
        return None
