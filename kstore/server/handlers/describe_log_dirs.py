"""DescribeLogDirs

API 35, versions 0-5
KIP-113 replica sizes, KIP-827 the size of the volume and what is free (4), KIP-1066 cordoned directories (5)
Kafka: KafkaApis.handleDescribeLogDirsRequest, ReplicaManager.describeLogDirs, DescribeLogDirsRequest.json
"""

import os
from collections import defaultdict
from collections.abc import Container, Mapping
from itertools import starmap
from typing import NamedTuple

from kstore.common.steps import Steps
from kstore.errors import KafkaStorageError
from kstore.log.storage.log_dir import LogDir
from kstore.model import LONG_MAX
from kstore.protocol.messages.describe_log_dirs import DescribeLogDirsRequest, DescribeLogDirsResponse
from kstore.protocol.schema import as_structs
from kstore.server.access.actions import DESCRIBE_CLUSTER
from kstore.server.connections.connection import Request
from kstore.server.context import Context
from kstore.server.responses.respond import respond, respond_later
from kstore.server.time_slices import in_slices

VOLUME_FROM = 4


class Replica(NamedTuple):
    partition_index: int
    partition_size: int
    offset_lag: int
    is_future_key: bool = False


class TopicRow(NamedTuple):
    name: str
    partitions: list[Replica]


# The replicas of one directory, by topic.
type Replicas = dict[str, list[Replica]]
type Wanted = Mapping[str, Container[int]]


def handle(context: Context, request: Request) -> object:
    version = request.api_version
    asked = DescribeLogDirsRequest.decode(request.buffer, request.position, request.limit, version)
    if denial := context.authorizer.denial(request, DESCRIBE_CLUSTER):
        return respond(request, DescribeLogDirsResponse(error_code=denial.code))
    wanted = None
    if asked.topics is not None:
        wanted = {topic.topic: set[int]() for topic in asked.topics}
        for topic in asked.topics:
            wanted[topic.topic].update(topic.partitions)
    return respond_later(context, request, describe(context, wanted, with_volume=version >= VOLUME_FROM))


async def describe(context: Context, wanted: Wanted | None, *, with_volume: bool) -> DescribeLogDirsResponse:
    log_dirs, volumes = context.replicas.logs.dirs, {}
    for log_dir in log_dirs:
        # A thread asks the volume, because a hanging one must not block others.
        if with_volume and log_dir.failure is None:
            volumes[log_dir.path] = await context.loop.run_in_executor(context.cold_reads, volume_of, log_dir.path)
    replicas = await in_slices(find_replicas(context, wanted), is_question=True)
    results = [describe_one(log_dir, replicas.get(log_dir, {}), volumes.get(log_dir.path)) for log_dir in log_dirs]
    return DescribeLogDirsResponse(results=results)


def find_replicas(context: Context, wanted: Wanted | None) -> Steps[dict[LogDir, Replicas]]:
    """Visits each replica once, together with its future copy. So a replica that moves is in exactly one directory."""
    found: defaultdict[LogDir, Replicas] = defaultdict(lambda: defaultdict(list))
    topics, futures = context.replicas.topics, context.replicas.logs.moves.futures
    for name in list(topics if wanted is None else wanted):
        for index, partition in topics.get(name, {}).items():
            if wanted is None or index in wanted[name]:
                log = partition.log
                lag = max(0, log.high_watermark - log.log_end_offset)
                found[log.log_dir][name].append(Replica(index, log.size_in_bytes, lag))
                if futures and (copy := futures.get(partition.topic_partition)) is not None:
                    lag = max(0, log.log_end_offset - copy.log_end_offset)
                    found[copy.log_dir][name].append(Replica(index, copy.size_in_bytes, lag, is_future_key=True))
        yield
    return found


def describe_one(
    log_dir: LogDir, replicas: Replicas, volume: tuple[int, int] | None
) -> DescribeLogDirsResponse.DescribeLogDirsResult:
    result = DescribeLogDirsResponse.DescribeLogDirsResult(log_dir=log_dir.path)
    if log_dir.failure is not None:
        result.error_code = KafkaStorageError.code
        return result
    if volume is not None:
        result.total_bytes, result.usable_bytes = volume
    result.topics = as_structs(DescribeLogDirsResponse.DescribeLogDirsTopic, list(starmap(TopicRow, replicas.items())))
    return result


def volume_of(path: str) -> tuple[int, int] | None:
    """(total bytes, usable bytes) of the volume, or None if they are unknown."""
    try:
        volume = os.statvfs(path)
    except OSError:
        return None
    total, usable = volume.f_blocks * volume.f_frsize, volume.f_bavail * volume.f_frsize
    return min(total, LONG_MAX), min(usable, LONG_MAX)
