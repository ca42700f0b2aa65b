"""The effects that appends and fetches return. `leader_core.pyx` and `kstore/replica/effects.py` have the others."""

from typing import NamedTuple

from kstore.model import TopicPartition


class RecordsAppended(NamedTuple):
    """The log end has moved. Followers may fetch more, committed or not."""

    topic_partition: TopicPartition


class LowWatermarkMoved(NamedTuple):
    """A follower reported another log start. DeleteRecords requests may wait for that (rule offset-order)."""

    topic_partition: TopicPartition
