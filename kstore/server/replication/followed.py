"""Whether the followers of a partition still treat this broker as its leader."""

from typing import TYPE_CHECKING

from kstore.replica.partition import Partition
from kstore.server.waiting.fetch_session_core import FULL_CHECK_MS

if TYPE_CHECKING:
    from kstore.server.core_context import CoreContext

# How late a follower's fetch may be.
FETCH_SLACK_MS = 1_000


def is_followed(context: CoreContext, partition: Partition) -> bool:
    """False if this broker leads the partition, and none of its in-sync followers has fetched twice lately."""
    # An idle follower fetches once per wait time. Its fetch is recorded for an idle partition only when the session
    # checks all its partitions, which it does every FULL_CHECK_MS.
    fetch_ms = context.config.replica_fetch_wait_max_ms + FULL_CHECK_MS
    earliest_ms = context.clock.monotonic_ms() - 2 * fetch_ms - FETCH_SLACK_MS
    return partition.leader is None or partition.leader.is_followed(earliest_ms)
