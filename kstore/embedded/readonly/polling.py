"""A source that learns of new records by looking again, because another process writes them."""

import time
from collections.abc import Iterator

from kstore.embedded.process.wakeup import Wakeup
from kstore.embedded.reading.isolation import FindCommitted, find_visible
from kstore.embedded.reading.source import Source
from kstore.embedded.reading.truncation_watch import TruncationWatch
from kstore.embedded.readonly.changes import LONGEST_PAUSE_S, changes, pauses_s
from kstore.errors import (
    ClosedError,
)
from kstore.model import TopicPartition


class PolledSource(Source):
    reads_to_find_committed = True

    def __init__(self, path: str, topic_partition: TopicPartition) -> None:
        super().__init__(topic_partition)
        self._path = path
        self.is_closed = False
        self._waiting: set[Wakeup] = set()
        # The time at which a wait has last found new records.
        self._news_s = time.monotonic()

    @property
    def path(self) -> str:
        return self._path

    def close(self) -> None:
        self.is_closed = True
        self._holds.clear()
        for woken in list(self._waiting):
            woken.set()

    def check_open(self) -> None:
        if self.is_closed:
            raise ClosedError(f"the log {self.topic_partition} is closed")

    def has_news(self, offset: int, find_committed: FindCommitted | None, watch: TruncationWatch | None) -> bool:
        end_offset = self.bounds()[1]
        is_due = watch is not None and watch.is_due(offset, end_offset)
        return is_due or find_visible(find_committed, offset, end_offset).end_offset > offset

    def wait(
        self, offset: int, timeout_s: float | None, find_committed: FindCommitted | None, watch: TruncationWatch | None
    ) -> bool:
        deadline = float("inf") if timeout_s is None else time.monotonic() + timeout_s
        woken, pauses = Wakeup(), pauses_s()
        self._waiting.add(woken)
        try:
            while True:
                woken.is_set = False
                with changes.waking(self._path, woken.set) as is_watched:
                    if self.has_news(offset, find_committed, watch):
                        self.note_news()
                        return True
                    if (left_s := deadline - time.monotonic()) <= 0:
                        return False
                    woken.wait(min(left_s, self.pause_s(pauses, is_watched)))
        finally:
            self._waiting.discard(woken)

    def pause_s(self, pauses: Iterator[float], is_watched: bool) -> float:
        """Returns the time until the next look at the log.

        An idle worker begins a new wait ten times a second. With inotify, it need not repeat the short pauses.
        """
        return max(next(pauses), min(time.monotonic() - self._news_s, LONGEST_PAUSE_S) if is_watched else 0)

    def note_news(self) -> None:
        """Notes that a wait has found new records, so that the next waits begin with short pauses."""
        self._news_s = time.monotonic()
