"""The effects that appends and fetches return. `kstore/replica/effects.py` has the others."""

from typing import NamedTuple

from kstore.model import TopicPartition


class HighWatermarkAdvanced(NamedTuple):
    """Records below `high_watermark` are committed. Consumers may read them, and producers with acks=all get their
    response."""

    topic_partition: TopicPartition
    high_watermark: int


class RecordsAppended(NamedTuple):
    """The log end has moved. Followers may fetch more, committed or not."""

    topic_partition: TopicPartition


class LowWatermarkMoved(NamedTuple):
    """A follower reported another log start. DeleteRecords requests may wait for that (rule offset-order)."""

    topic_partition: TopicPartition
