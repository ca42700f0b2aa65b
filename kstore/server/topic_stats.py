"""Bytes and records written to and read from each topic since the start (BrokerTopicStats.java)."""

from kstore._native.hot_fields import TopicTrafficFields

COUNTERS = ("messages_in", "bytes_in", "bytes_out", "produces", "failed_produces", "fetches", "failed_fetches")


class TopicTraffic(TopicTrafficFields):
    """The traffic of one topic. The counters are plain numbers, because each produce and fetch updates them."""

    __slots__ = ()

    def __init__(self) -> None:
        self.messages_in = 0
        # Size of the batches as they are stored.
        self.bytes_in = 0
        self.bytes_out = 0
        # These count partitions, of which a request may name several.
        self.produces = 0
        self.failed_produces = 0
        self.fetches = 0
        self.failed_fetches = 0

    def add(self, other: "TopicTraffic") -> None:
        for name in COUNTERS:
            setattr(self, name, getattr(self, name) + getattr(other, name))


class Traffic(dict[str, TopicTraffic]):
    """Traffic counters by topic. Only topics that exist are asked for, so that clients cannot grow it."""

    def __init__(self) -> None:
        super().__init__()
        self._deleted = TopicTraffic()

    def forget(self, topic: str) -> None:
        """Removes a deleted topic. Its counts stay in `all_topics`, because those totals must never fall."""
        self._deleted.add(self.pop(topic))

    def all_topics(self) -> TopicTraffic:
        """The sum over all topics since the start, including deleted ones."""
        total = TopicTraffic()
        for counted in (self._deleted, *self.values()):
            total.add(counted)
        return total

    def __missing__(self, topic: str) -> TopicTraffic:
        found = self[topic] = TopicTraffic()
        return found
