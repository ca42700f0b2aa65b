"""The flushes that responses wait for. `server/requests/flusher.py` has the subclass."""

from collections.abc import Callable, Mapping

from kstore._native.durations import Durations
from kstore.errors import KafkaError
from kstore.replica.partition import Partition

class FlushRequest: ...

class FlusherCore:
    durations: Durations

    def flush_all(
        self,
        end_offsets: Mapping[Partition, int],
        on_done: Callable[[dict[Partition, KafkaError]], object],
        *,
        is_leader: bool = True,
    ) -> None:
        """Calls `on_done` when each log is durable below its offset, or has failed.

        The errors are KafkaStorageError, and NotLeaderOrFollowerError if a leader's log is deleted or truncated.
        """

    def _continue(self, waiters: list[tuple[FlushRequest, Partition]], ended: list[FlushRequest]) -> int: ...
