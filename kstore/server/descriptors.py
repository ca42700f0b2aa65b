"""Limits on file descriptors.

Every partition and every client holds one. New segments, checkpoints and reads of old records need some at any moment,
so new clients and new partitions are refused before none is left.
"""

import contextlib
import resource

from kstore._native.system import calls

# Reserve 1/8 of the descriptor limit, at most 1024.
KEPT_SHARE = 8
KEPT_MOST = 1024


def limits() -> tuple[int, int]:
    """Returns the limit on file descriptors, and how many of them are reserved."""
    soft, _ = resource.getrlimit(resource.RLIMIT_NOFILE)
    if soft == resource.RLIM_INFINITY:
        soft = calls.MOST_DESCRIPTORS
    return soft, min(soft // KEPT_SHARE, KEPT_MOST)


def is_kept(descriptor: int, clients: int, *, is_broker: bool = False) -> bool:
    """True if a client's new descriptor is in the reserve below the limit, so that the client must be refused.

    The system assigns the lowest free number. If files alone come near the limit, clients get half of the remaining
    descriptors. Other brokers get half of what the clients have to leave.
    """
    limit, kept = limits()
    if descriptor < limit - kept:
        return False
    files = calls.count_descriptors() - clients
    kept = min(kept, max(limit - files, 0) // 2)
    return descriptor >= limit - (kept // 2 if is_broker else kept)


def room_for_partitions() -> int:
    """The number of partitions that can still be created, with descriptors left for some more clients."""
    limit, kept = limits()
    return max(limit - 2 * kept - calls.count_descriptors(), 0)


def raise_descriptor_limit(most: int = calls.MOST_DESCRIPTORS) -> None:
    """Raises the soft limit towards the hard limit."""
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    wanted = most if hard == resource.RLIM_INFINITY else min(most, hard)
    if soft != resource.RLIM_INFINITY and soft < wanted:
        with contextlib.suppress(ValueError, OSError):
            resource.setrlimit(resource.RLIMIT_NOFILE, (wanted, hard))
