"""Loads that are repeated on shared brokers. Each adds the state that it needs, so the smallest comes first."""

import asyncio
import struct
import sys
import time
from contextlib import ExitStack, suppress
from functools import partial

from benchmarks.apis.events import event_batch, now_ms
from benchmarks.apis.loads import kafka_exporter
from benchmarks.apis.loads.load import Goals, RepeatedLoad
from benchmarks.apis.login import SCRAM, login_requests
from benchmarks.apis.producer import KEYED
from benchmarks.apis.scene import EARLIEST, LATEST, Fields, Scene, Step
from benchmarks.apis.stage import HOST, Stage
from benchmarks.apis.wire import Frame, together
from benchmarks.side_by_side.partitions.scrape import FRESH_PAGE_AFTER_S, scrape
from kstore._native.compression_types import LZ4
from kstore.cluster.image import TOPIC_RESOURCE
from kstore.protocol.api_keys import Api
from tests.judge.secured_listeners import USER, add_scram_user

STAGE = Stage(login_protocol="SASL_SSL", is_scraped=True)
MINUTE_MS = 60_000
LOGIN_ATTEMPTS = 5
PRODUCE, FETCH, LIST_OFFSETS, METADATA, OFFSET_COMMIT, OFFSET_FETCH = 7, 11, 4, 8, 7, 5


def all_metadata(scene: Scene) -> Frame:
    return scene.frame(Api.METADATA, METADATA, topics=None, allow_auto_topic_creation=False)


def scrapes(scene: Scene, topics: int, groups: int) -> Step:
    scene.many_groups(groups, scene.many_topics(topics))

    def step() -> None:
        time.sleep(FRESH_PAGE_AFTER_S)
        scrape(scene.doors.metrics_port)

    return step


def metadata_storm(scene: Scene) -> Step:
    scene.many_topics()
    return storm_of_metadata(scene)


def storm_of_metadata(scene: Scene) -> Step:
    """sarama and pattern subscribers ask for all topics, all at once after a restart."""
    return partial(together, [scene.connect() for _ in range(scene.scaled(200))], [all_metadata(scene)])


def lag_monitor(scene: Scene) -> Step:
    """A monitor that names all partitions in one request, and asks each group for its own offsets."""
    topics = scene.many_topics()
    groups = list(scene.many_groups(100, topics))
    return scene.sequence(
        all_metadata(scene),
        *(scene.list_offsets(topics, end, LIST_OFFSETS) for end in (LATEST, EARLIEST)),
        scene.frame(Api.LIST_GROUPS, 2),
        scene.frame(Api.DESCRIBE_GROUPS, 2, groups=groups),
        *(scene.fetch_offsets([group], None, OFFSET_FETCH) for group in groups),
    )


def lz4_small(scene: Scene) -> Step:
    """Keyed producers send such small batches."""
    partitions = scene.scaled(30)
    scene.create(["lz4"], partitions)
    batches = [{"index": index, "records": event_batch(3, seed=index, compression=LZ4)} for index in range(partitions)]
    return four_producers(scene, "lz4", batches)


def four_producers(scene: Scene, topic: str, batches: list[Fields]) -> Step:
    data = [{"name": topic, "partition_data": batches}]
    request = scene.frame(Api.PRODUCE, PRODUCE, acks=-1, timeout_ms=MINUTE_MS, topic_data=data)
    return partial(together, [scene.connect() for _ in range(4)], [request])


def admin_page(scene: Scene) -> Step:
    resources = [
        {"resource_type": TOPIC_RESOURCE, "resource_name": name, "configuration_keys": None}
        for name in scene.many_topics()
    ]
    return scene.sequence(
        all_metadata(scene),
        scene.frame(Api.DESCRIBE_CONFIGS, 2, resources=resources, include_synonyms=True),
        scene.frame(Api.DESCRIBE_LOG_DIRS, 1, topics=None),
    )


def wide_commits(scene: Scene) -> Step:
    topics = scene.create([KEYED.topic], KEYED.partitions)
    commits = [scene.commit(group, topics, OFFSET_COMMIT) for group in scene.many_groups(20, topics)]
    return partial(together, [scene.connect() for _ in commits], commits)


def offsets_for_times(scene: Scene) -> Step:
    """Each partition has a batch of ten records for each of the last 50 minutes."""
    topics, wire = scene.create(["timed"], scene.scaled(1000), is_empty=True), scene.connect()
    producer, first_ms = scene.new_producer(wire), now_ms() - 50 * MINUTE_MS
    for minute in range(50):
        at_ms = first_ms + minute * MINUTE_MS
        records = event_batch(10, at_ms=at_ms, compression=LZ4, base_sequence=10 * minute, **producer)
        wire.query(scene.produce(topics, records, PRODUCE))
    searches = [scene.list_offsets(topics, first_ms + minute * MINUTE_MS, LIST_OFFSETS) for minute in range(5, 45)]
    assert wire.query(searches[0]).topics[0].partitions[0].offset == 50
    return scene.repeat(*searches)


def wide_replay(scene: Scene) -> Step:
    request = scene.fetch(scene.create(["wide"], scene.scaled(1000)), 0, FETCH, max_wait_ms=1)
    return partial(together, [scene.connect() for _ in range(4)], [request])


def recompress_gzip(scene: Scene) -> Step:
    partitions = scene.scaled(60)
    scene.create(["gzip"], partitions, {"compression.type": "gzip"})
    batches = [{"index": index, "records": event_batch(70, seed=index)} for index in range(partitions)]
    return four_producers(scene, "gzip", batches)


def reconnect_storm(scene: Scene) -> Step:
    wire = scene.connect()
    add_scram_user(wire)
    wire.insist(scene.frame(Api.DESCRIBE_USER_SCRAM_CREDENTIALS, users=[{"name": USER}]))

    async def storm() -> None:
        failures = sum(await asyncio.gather(*(connect_until_logged_in(scene) for _ in range(scene.scaled(500)))))
        if failures:
            print(f"{scene.broker.name} has closed {failures} connections before their login", file=sys.stderr)

    return lambda: asyncio.run(storm())


async def connect_until_logged_in(scene: Scene) -> int:
    """Returns the number of failed attempts. A broker may close a connection whose login takes long."""
    for failures in range(LOGIN_ATTEMPTS):
        with suppress(ConnectionError, EOFError):
            await connect_with_tls(scene)
            return failures
    raise ConnectionError(f"{LOGIN_ATTEMPTS} logins in a row were cut off")


async def connect_with_tls(scene: Scene) -> None:
    reader, writer = await asyncio.open_connection(HOST, scene.doors.login_port, ssl=scene.doors.tls)
    requests, response = login_requests(SCRAM), None
    with ExitStack() as stack, suppress(StopIteration):
        stack.callback(writer.transport.abort)
        while True:
            request = requests.send(response)
            writer.write(request.data)
            (size,) = struct.unpack(">i", await reader.readexactly(4))
            response = request.decode(await reader.readexactly(size))


LOADS = [
    RepeatedLoad(
        "scrape-small",
        "a pause of 1.1 s and a scrape: 660 partitions, 20 groups",
        Goals(0.5, 30),
        partial(scrapes, topics=50, groups=20),
        KEYED,
    ),
    RepeatedLoad(
        "scrape",
        "the same with 5,000 partitions and 100 groups",
        Goals(0.5, 50),
        partial(scrapes, topics=500, groups=100),
        KEYED,
    ),
    RepeatedLoad("metadata-storm", "200 clients ask for 5,000 partitions", Goals(0.2, 100), metadata_storm),
    RepeatedLoad(
        "lag-exporter",
        "a scrape of kafka_exporter: 5,000 partitions and 100 groups, in 20,000 requests",
        Goals(0.4, 50),
        kafka_exporter.scrape,
    ),
    RepeatedLoad("lag-monitor", "the same offsets in 100 wide requests", Goals(0.6, 50), lag_monitor),
    RepeatedLoad("admin-page", "metadata, configurations and sizes of 500 topics", Goals(wait_ms=100), admin_page),
    RepeatedLoad("wide-commits", "20 consumers commit 100 offsets each", Goals(0.6, 50), wide_commits),
    RepeatedLoad("offsets-for-times", "a search by time in 1,000 partitions", Goals(0.6, 50), offsets_for_times),
    RepeatedLoad("wide-replay", "4 consumers fetch a record of 1,000 partitions", Goals(wait_ms=100), wide_replay),
    RepeatedLoad("lz4-small", "4 producers send 30 batches of 3 records", Goals(wait_ms=100), lz4_small),
    RepeatedLoad("recompress-gzip", "4 producers send 60 batches of 15 KB", Goals(wait_ms=100), recompress_gzip),
    RepeatedLoad("reconnect-storm", "500 clients log in with TLS and SCRAM", Goals(wait_ms=100), reconnect_storm),
]
