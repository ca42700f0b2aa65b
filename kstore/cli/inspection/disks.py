"""The sizes of replicas, and the space on the disks of the brokers (DescribeLogDirs)."""

from collections.abc import Set
from typing import NamedTuple

from kstore.cli.clients.survey import Survey
from kstore.cli.terminal.places import Key
from kstore.protocol.messages.describe_log_dirs import DescribeLogDirsRequest, DescribeLogDirsResponse

VERSIONS = range(1, 5)


class Disks(NamedTuple):
    """The log directories of one broker. `total` and `free` are those of the fullest, and None before Kafka 3.3."""

    replicas: dict[Key, int]
    total: int | None
    free: int | None
    # The online directories, the one of each replica, and the one to which a replica is being copied.
    paths: list[str]
    current_paths: dict[Key, str]
    future_paths: dict[Key, str]
    # The total and the free bytes of each directory's disk.
    spaces: dict[str, tuple[int, int]]
    future_sizes: dict[Key, int]


def read_disks(survey: Survey, *, skipped: Set[int] = frozenset()) -> dict[int, Disks]:
    """A broker with a hung disk is to be `skipped`, because its response waits for that disk."""
    found, requests = {}, dict.fromkeys(sorted(survey.brokers.keys() - skipped), DescribeLogDirsRequest(topics=None))
    for broker, response in survey.ask_each(requests, VERSIONS).items():
        if response.error_code or not response.results:
            survey.notices.add("sizes are unknown without the permission Describe on the cluster")
            continue
        for each in response.results:
            if each.error_code:
                survey.notices.add(f"broker {broker}: the log directory {each.log_dir} is offline")
        found[broker] = _disks_of(response)
    return found


def _disks_of(response: DescribeLogDirsResponse) -> Disks:
    spaces = {each.log_dir: (each.total_bytes, each.usable_bytes) for each in response.results if each.total_bytes > 0}
    total, free = min(spaces.values(), key=lambda each: each[1] / each[0]) if spaces else (None, None)
    online = [each.log_dir for each in response.results if not each.error_code]
    disks = Disks({}, total, free, online, {}, {}, spaces, {})
    for directory in response.results:
        for topic in directory.topics:
            for each in topic.partitions:
                key = (topic.name, each.partition_index)
                if each.is_future_key:
                    disks.future_paths[key], disks.future_sizes[key] = directory.log_dir, each.partition_size
                else:
                    disks.current_paths[key], disks.replicas[key] = directory.log_dir, each.partition_size
    return disks


def partition_sizes(disks: dict[int, Disks]) -> dict[Key, int]:
    """The size of the largest replica of each partition."""
    sizes: dict[Key, int] = {}
    for each in disks.values():
        for key, size in each.replicas.items():
            sizes[key] = max(size, sizes.get(key, 0))
    return sizes
