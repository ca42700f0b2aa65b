"""Takes flocks, and waits for the locks of a process that ends."""

import fcntl
from collections.abc import Callable
from time import sleep

LOOKS, PAUSE_S = 200, 0.01


def try_flock(descriptor: int) -> bool:
    """Takes the exclusive flock. False if another open file has one of any kind. Raises OSError."""
    try:
        fcntl.flock(descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB)
    except BlockingIOError:
        return False
    return True


def becomes_true(condition: Callable[[], bool]) -> bool:
    """For a condition on two locks, which a process that ends loses one after the other."""
    for _ in range(LOOKS):
        if condition():
            return True
        sleep(PAUSE_S)
    return False
