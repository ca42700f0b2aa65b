"""The brokers of one side, as a row or a load uses them: connections, topics, and the fields that name them."""

import ssl
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from contextlib import ExitStack, contextmanager
from itertools import count, cycle
from typing import Any, NamedTuple

from benchmarks.apis.events import event_batch
from benchmarks.apis.login import PLAIN, log_in
from benchmarks.apis.wire import Frame, Journal, Wire, build_frame
from benchmarks.growth.requests import GROUP, TIMEOUT_MS, create_topics
from benchmarks.growth.site import Site
from kstore.protocol.api_keys import Api
from kstore.protocol.messages.api_versions import ApiVersionsRequest
from tests.judge.kafka import KafkaBroker

LATEST, EARLIEST = -1, -2
PARTITIONS_PER_TOPIC = 10
TOPICS_PER_GROUP = 10

# The work that is repeated and measured: one request, or a sequence that only makes sense as a whole.
Step = Callable[[], object]
Fields = dict[str, Any]
# Topic -> the number of partitions that a request names, from partition 0 on.
Topics = Mapping[str, int]


class Doors(NamedTuple):
    """The ports of broker 1 besides its plain one, or 0. `tls` is for the login port."""

    metrics_port: int = 0
    login_port: int = 0
    tls: ssl.SSLContext | None = None


class Scene:
    """`versions` has the highest version of each API that all sides support. `scale` shrinks all sizes for a test."""

    def __init__(self, site: Site, doors: Doors, scale: float) -> None:
        self.site = site
        self.broker = site.brokers[1]
        self.doors = doors
        self.journal = Journal()
        self.topic_ids: dict[str, bytes] = {}
        self.must_log_in = False
        self._scale = scale
        self._numbers = count()
        self._connections = ExitStack()
        listed = site.client().ask(ApiVersionsRequest(), 0).api_keys
        self.versions = {each.api_key: each.max_version for each in listed}

    @property
    def is_kafka(self) -> bool:
        return isinstance(self.broker, KafkaBroker)

    def scaled(self, size: int) -> int:
        return max(2, int(size * self._scale))

    def new_name(self, kind: str) -> str:
        return f"shop.{kind}.{next(self._numbers)}"

    # --- connections ---

    @contextmanager
    def turn(self) -> Iterator[None]:
        """The time of one row or load. Its connections are closed in the end."""
        self.journal = Journal()
        with self._connections:
            yield

    def connect(self, broker_id: int = 1) -> Wire:
        port = self.doors.login_port if self.must_log_in else self.site.brokers[broker_id].port
        wire = self._connections.enter_context(Wire(port, self.journal))
        if self.must_log_in:
            log_in(wire, PLAIN)
        return wire

    def repeat(self, *requests: Frame) -> Step:
        """Each step sends the next of the requests."""
        wire, remaining = self.connect(), cycle(requests)
        return lambda: wire.call(next(remaining))

    def sequence(self, *requests: Frame) -> Step:
        """Each step sends all of the requests."""
        wire = self.connect()
        return lambda: wire.call(*requests)

    # --- requests ---

    def frame(self, api: Api, version: int | None = None, expected: Collection[int] = (), **fields: Any) -> Frame:
        return build_frame(api, self.versions[api] if version is None else version, expected, **fields)

    def topic(self, name: str) -> Fields:
        """A topic under all the field names that APIs have for it."""
        return {"name": name, "topic": name, "topic_name": name, "topic_id": self.topic_ids.get(name, bytes(16))}

    def indexes(self, topics: Topics) -> list[Fields]:
        """Topics with a list of numbers for their partitions."""
        return [
            self.topic(name) | {"partitions": list(range(size)), "partition_indexes": list(range(size))}
            for name, size in topics.items()
        ]

    def partitions(self, topics: Topics, **fields: Any) -> list[Fields]:
        """Topics with a struct for each partition, which has `fields`."""

        def structs(size: int) -> list[Fields]:
            return [{"index": index, "partition": index, "partition_index": index, **fields} for index in range(size)]

        return [
            self.topic(name) | dict.fromkeys(("partitions", "partition_data"), structs(size))
            for name, size in topics.items()
        ]

    def produce(self, topics: Topics, records: bytes, version: int | None = None, **fields: Any) -> Frame:
        data = self.partitions(topics, records=records)
        return self.frame(Api.PRODUCE, version, acks=-1, timeout_ms=TIMEOUT_MS, topic_data=data, **fields)

    def fetch(self, topics: Topics, offset: int, version: int | None = None, **fields: Any) -> Frame:
        """With the clients' default sizes."""
        wanted = self.partitions(topics, fetch_offset=offset, partition_max_bytes=1 << 20)
        return self.frame(Api.FETCH, version, min_bytes=1, max_bytes=50 << 20, topics=wanted, **fields)

    def list_offsets(self, topics: Topics, timestamp: int, version: int | None = None) -> Frame:
        wanted = self.partitions(topics, timestamp=timestamp)
        return self.frame(Api.LIST_OFFSETS, version, replica_id=-1, topics=wanted, timeout_ms=TIMEOUT_MS)

    def commit(self, group: str, topics: Topics, version: int | None = None) -> Frame:
        offsets = self.partitions(topics, committed_offset=1, committed_metadata="")
        return self.frame(Api.OFFSET_COMMIT, version, group_id=group, topics=offsets)

    def fetch_offsets(self, groups: Sequence[str], topics: Topics | None, version: int | None = None) -> Frame:
        """Without `topics` it asks for all offsets. A version before 8 takes one group."""
        wanted = [{"group_id": group, "topics": topics and self.indexes(topics)} for group in groups]
        return self.frame(Api.OFFSET_FETCH, version, groups=wanted, **wanted[0])

    # --- state ---

    def create(
        self,
        names: Sequence[str],
        partitions: int,
        configs: Mapping[str, str] | None = None,
        *,
        replicas: Sequence[int] = (1,),
        is_empty: bool = False,
    ) -> Topics:
        """Creates the topics that are missing. An idempotent producer writes one record to each new partition."""
        new = {name: partitions for name in names if name not in self.topic_ids}
        if new:
            self.topic_ids |= create_topics(self.site, list(new), partitions, configs, replicas)
            wire = self.connect(replicas[0])
            wire.insist(self.list_offsets(new, LATEST))
            if not is_empty:
                wire.insist(self.produce(new, event_batch(**self.new_producer(wire), base_sequence=0)))
        return dict.fromkeys(names, partitions)

    def new_producer(self, wire: Wire, transactional_id: str | None = None, timeout_ms: int = 60_000) -> Fields:
        """The id and the epoch, under their names in requests and batches."""
        request = self.frame(Api.INIT_PRODUCER_ID, transactional_id=transactional_id, transaction_timeout_ms=timeout_ms)
        response = wire.insist(request)
        return {"producer_id": response.producer_id, "producer_epoch": response.producer_epoch}

    def many_topics(self, size: int = 500) -> Topics:
        """The first so many of the topics that all rows and loads share."""
        return self.create([f"shop.events.{number}" for number in range(self.scaled(size))], PARTITIONS_PER_TOPIC)

    def start_coordinators(self, key_type: int = GROUP) -> None:
        self.connect().insist(self.frame(Api.FIND_COORDINATOR, key_type=key_type, coordinator_keys=["shop.any"]))

    def many_groups(self, size: int, topics: Topics) -> dict[str, Topics]:
        """Commits offsets for groups that each read some of the topics. Returns the topics of each group."""
        self.start_coordinators()
        wire, pool = self.connect(), cycle(topics.items())
        groups = {name: dict(next(pool) for _ in range(TOPICS_PER_GROUP)) for name in self.group_names(size)}
        for name, its_topics in groups.items():
            wire.insist(self.commit(name, its_topics))
        return groups

    def group_names(self, size: int = 100) -> list[str]:
        return [f"shop.service.{number}" for number in range(self.scaled(size))]


def agree_on_versions(scenes: Collection[Scene]) -> None:
    apis = set.intersection(*(set(scene.versions) for scene in scenes))
    versions = {api: min(scene.versions[api] for scene in scenes) for api in apis}
    for scene in scenes:
        scene.versions = versions
