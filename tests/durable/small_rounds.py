"""Shrinks the sizes at which a directory changes between its journal and rounds of syncs, so that tests with small
records change often, and in both directions. The journal compresses whenever it may.

`WRAPPER` does that for the process of a `KstoreServer`.
"""

import runpy
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from unittest.mock import patch

from kstore.server.waiting import flush_choice, sync_rounds

WRAPPER = (sys.executable, "-m", "tests.durable.small_rounds")


@contextmanager
def small_rounds(large_bytes: int) -> Iterator[None]:
    """A log with `large_bytes` calls for syncs. It has to be entered before the broker starts."""
    with (
        patch.multiple(
            flush_choice,
            LARGE_LOG_BYTES=large_bytes,
            LARGE_ROUND_BYTES=large_bytes,
            MIN_AVERAGE_BYTES=large_bytes // 2,
            VOTES_FOR_SYNCS=1,
            VOTES_FOR_JOURNAL=1,
            BUSY_SHARE=0,
            COMPRESSING_POINTS=0,
            FIRST_PAUSE_S=0,
        ),
        patch.multiple(sync_rounds, TINY_BYTES=large_bytes // 4, SMALL_BYTES=large_bytes // 2),
        patch.multiple(sync_rounds, LARGE_ROUND_BYTES=large_bytes, FULL_BYTES=3 * large_bytes),
    ):
        yield


if __name__ == "__main__":
    _python, _option, *sys.argv = sys.argv[1:]
    with small_rounds(600):
        runpy.run_module(sys.argv[0], run_name="__main__", alter_sys=True)
