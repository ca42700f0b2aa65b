"""A follower's side of an incremental fetch session: each request names only the partitions that changed (KIP-227).

The first request is full and creates the session, if the leader has room for one. After an error the next request is
full again and closes the old session (FetchSessionHandler.java).
"""

from typing import NamedTuple

from kstore.error_names import error_codes
from kstore.model import TopicPartition

NO_SESSION = 0
FULL = 0
MAX_EPOCH = 2**31 - 1

(FETCH_SESSION_ID_NOT_FOUND,) = error_codes("FETCH_SESSION_ID_NOT_FOUND")


class RequestedPartition(NamedTuple):
    """The fields of a partition that the leader has from the last request that named it."""

    topic_id: bytes
    leader_epoch: int
    offset: int
    last_fetched_epoch: int
    log_start_offset: int


class FetchSession:
    """A follower's fetch session.

    `partitions` is what the leader has in its session once the request in flight has arrived.
    """

    def __init__(self) -> None:
        self.id = NO_SESSION
        self.epoch = FULL
        self.partitions: dict[TopicPartition, RequestedPartition] = {}

    @property
    def is_full(self) -> bool:
        """True if the next request names all partitions."""
        return self.epoch == FULL

    def start_full_request(self) -> None:
        self.partitions = {}

    def request(self, key: TopicPartition, wanted: RequestedPartition) -> tuple[bool, RequestedPartition | None]:
        """Adds or changes a partition. Returns whether the request has to name it, and what the leader has to
        forget."""
        known = self.partitions.get(key)
        if known == wanted:
            return False, None
        # Make the leader forget the old partition if the topic was deleted and created again with another id.
        forgotten = known if known is not None and known.topic_id != wanted.topic_id else None
        self.partitions[key] = wanted
        return True, forgotten

    def ask_again(self, key: TopicPartition) -> None:
        """Makes the next request name a partition even if it has not changed, because its response was not used."""
        self.partitions[key] = self.partitions[key]._replace(offset=-1)

    def forget(self, key: TopicPartition) -> RequestedPartition | None:
        """Removes a partition. Returns what the leader has to forget, None if it does not know the partition."""
        return self.partitions.pop(key, None)

    def on_response(self, session_id: int) -> None:
        """Advances the session after a successful response, which had `session_id`."""
        if session_id == NO_SESSION:
            self.id, self.epoch = NO_SESSION, FULL
        elif self.is_full:
            self.id, self.epoch = session_id, 1
        else:
            self.epoch = 1 if self.epoch == MAX_EPOCH else self.epoch + 1

    def on_error(self, error_code: int = -1) -> None:
        """Resets the session after a failed or cancelled request, or when no partition is left to fetch.

        The next request is full, and closes the session at the leader.
        """
        if error_code == FETCH_SESSION_ID_NOT_FOUND:
            self.id = NO_SESSION
        self.epoch = FULL
