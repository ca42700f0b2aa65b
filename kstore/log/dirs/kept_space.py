"""Explains why the largest topics keep their space on a full disk, and what would free it. It reads no file."""

from collections import Counter
from collections.abc import Iterable
from typing import NamedTuple

from kstore.common.units import size_text
from kstore.log.partition.partition_log import PartitionLog

NAMED_TOPICS = 3


class KeptSpace(NamedTuple):
    topic: str
    size: int
    # Why a limit or a deletion frees no more in its largest partition. It is empty if the topic has neither.
    reason: str
    remedy: str

    def __str__(self) -> str:
        return f"{self.topic} keeps {size_text(self.size)}{self.reason and f', because {self.reason}'}: {self.remedy}"


def kept_space(logs: Iterable[PartitionLog]) -> list[KeptSpace]:
    """Describes the largest topics in these logs, apart from the internal ones."""
    sizes, largest = Counter[str](), dict[str, PartitionLog]()
    for log in sorted(logs, key=lambda each: each.size_in_bytes):
        if not (topic := log.topic_partition.topic).startswith("__"):
            sizes[topic] += log.size_in_bytes
            largest[topic] = log
    named = (+sizes).most_common(NAMED_TOPICS)
    return [KeptSpace(topic, size, _reason(largest[topic]), _remedy(largest[topic])) for topic, size in named]


def _reason(log: PartitionLog) -> str:
    config, first = log.config, log.segments.first
    whole = f"only whole segments are deleted, and its oldest has {size_text(first.size)}"
    if log.may_be_tiered:
        return "only uploaded records leave the disk"
    # The active segment nearly always has some, which are committed a moment later.
    if log.end_of(first) > log.high_watermark and first is not log.segments.active:
        return "its oldest segment has records that are not committed yet"
    if log.log_start_offset > first.base_offset:
        return whole
    if not config.delete:
        return "retention does not apply to its cleanup.policy"
    if 0 <= config.retention_bytes < log.size_in_bytes:
        return whole
    if config.retention_ms >= 0 and first.base_offset in log.future_segments:
        return "a timestamp from the future delays retention.ms"
    if config.retention_ms >= 0:
        return "its oldest segment has a record that is younger than retention.ms"
    return "it is within retention.bytes" if config.retention_bytes >= 0 else ""


def _remedy(log: PartitionLog) -> str:
    topic = log.topic_partition.topic
    if log.may_be_tiered:
        return "repair the uploads if they fail, lower local.retention.bytes, or enlarge the disk"
    if not log.config.delete:
        return f"`kstore topics delete {topic}` frees it"
    if len(log.segments) > 1:
        return f"a lower retention.bytes frees a part, and `kstore topics empty {topic}` all"
    return f"`kstore topics empty {topic}` frees it"
