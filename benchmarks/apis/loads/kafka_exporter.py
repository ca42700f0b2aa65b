"""The requests of one scrape of kafka_exporter with its default options (`collect` in kafka_exporter.go).

Its client, sarama, has one connection to a broker, and waits for each response before it sends the next request.
"""

import random
from collections.abc import Iterator

from benchmarks.apis.scene import EARLIEST, LATEST, Scene, Step, Topics
from benchmarks.apis.wire import Frame
from kstore.protocol.api_keys import Api

# The versions for `--kafka.version=2.0.0`, the default.
METADATA, LIST_OFFSETS, LIST_GROUPS, DESCRIBE_GROUPS, OFFSET_FETCH = 6, 3, 0, 0, 4


def scrape(scene: Scene) -> Step:
    """The metadata is refreshed every 30 s, which is the case for this scrape."""
    topics, order = scene.many_topics(), random.Random(0)
    groups = scene.many_groups(100, topics)
    requests = [
        scene.frame(Api.METADATA, METADATA, topics=None, allow_auto_topic_creation=False),
        *list_offsets(scene, topics, LATEST, EARLIEST),
        scene.frame(Api.LIST_GROUPS, LIST_GROUPS),
        scene.frame(Api.DESCRIBE_GROUPS, DESCRIBE_GROUPS, groups=list(groups)),
    ]
    for group, its_topics in groups.items():
        # For the lag it asks again for the end of each partition that the group reads.
        requests += [fetch_offsets(scene, group, topics, order), *list_offsets(scene, its_topics, LATEST)]
    return scene.sequence(*requests)


def list_offsets(scene: Scene, topics: Topics, *ends: int) -> Iterator[Frame]:
    """One request for each end of each partition."""
    for name, size in topics.items():
        for index in range(size):
            for end in ends:
                wanted = [{"name": name, "partitions": [{"partition_index": index, "timestamp": end}]}]
                yield scene.frame(Api.LIST_OFFSETS, LIST_OFFSETS, replica_id=-1, topics=wanted)


def fetch_offsets(scene: Scene, group: str, topics: Topics, order: random.Random) -> Frame:
    """Asks for all partitions of the cluster. They come from maps of Go, so each request has another order."""
    wanted = [
        {"name": name, "partition_indexes": order.sample(range(topics[name]), topics[name])}
        for name in order.sample(list(topics), len(topics))
    ]
    return scene.frame(Api.OFFSET_FETCH, OFFSET_FETCH, group_id=group, topics=wanted)
