"""Bytes and records written to and read from each topic since the start (BrokerTopicStats.java)."""

from operator import attrgetter

from kstore.server.traffic import TopicTraffic

COUNTERS = ("messages_in", "bytes_in", "bytes_out", "produces", "failed_produces", "fetches", "failed_fetches")


def add_counters(total: TopicTraffic, other: TopicTraffic) -> None:
    for name in COUNTERS:
        setattr(total, name, getattr(total, name) + getattr(other, name))


class Traffic(dict[str, TopicTraffic]):
    """Traffic counters by topic. Only topics that exist are asked for, so that clients cannot grow it."""

    def __init__(self) -> None:
        super().__init__()
        self._deleted = TopicTraffic()

    def forget(self, topic: str) -> None:
        """Removes a deleted topic. Its counts stay in `all_topics`, because those totals must never fall."""
        add_counters(self._deleted, self.pop(topic))

    def all_topics(self) -> TopicTraffic:
        """The sum over all topics since the start, including deleted ones."""
        total, topics = TopicTraffic(), (self._deleted, *self.values())
        for name in COUNTERS:
            setattr(total, name, sum(map(attrgetter(name), topics)))
        return total

    def __missing__(self, topic: str) -> TopicTraffic:
        found = self[topic] = TopicTraffic()
        return found
