"""Loads that begin right after thousands of partitions were created and written to, on brokers of their own.

kstore syncs the files of new partitions in the background, and flushes their records with its next checkpoint. The
repeated loads wait for the end of those syncs. Kafka is not warmed up here, so these loads judge only kstore's waits.
"""

from collections.abc import Callable
from functools import partial

from benchmarks.apis.loads.load import Goals, RestartLoad, Round
from benchmarks.apis.loads.repeated import lz4_small, storm_of_metadata
from benchmarks.apis.producer import SMALL, SmallProducer
from benchmarks.apis.scene import PARTITIONS_PER_TOPIC, Scene, Step
from benchmarks.apis.stage import Stage
from benchmarks.apis.timing import Runner, Sample
from benchmarks.growth.requests import TIMEOUT_MS
from kstore.protocol.api_keys import Api

TOPICS = 350
RUN_S = 10
# Each run includes a checkpoint. The default is one in a minute.
STAGE = Stage({"log.flush.offset.checkpoint.interval.ms": str(1000 * RUN_S // 2)})


def after_creation(prepare: Callable[[Scene], Step], scene: Scene, producer: SmallProducer) -> Round:
    step, runner, wire = prepare(scene), Runner(scene, producer), scene.connect()

    def run() -> Sample:
        names = [scene.new_name("new") for _ in range(scene.scaled(TOPICS))]
        scene.create(names, PARTITIONS_PER_TOPIC)
        sample = runner.run(step, scene.scaled(1000 * RUN_S) / 1000, SMALL._replace(is_newcomer=True))
        wire.query(scene.frame(Api.DELETE_TOPICS, 5, topic_names=names, timeout_ms=TIMEOUT_MS))
        return sample

    return run


LOADS = [
    RestartLoad(
        f"{name}-new",
        f"{name} right after 3,500 partitions were created",
        Goals(wait_ms=100),
        partial(after_creation, prepare),
        STAGE,
    )
    for name, prepare in (("metadata-storm", storm_of_metadata), ("lz4-small", lz4_small))
]
