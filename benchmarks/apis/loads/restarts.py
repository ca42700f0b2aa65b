"""Loads that stop a broker. Their long histories are generated files, the same for both sides."""

import shutil
import signal
import struct
import subprocess
import time
from collections.abc import Callable, Iterable, Sequence
from pathlib import Path

from benchmarks.apis.events import event_batch, now_ms
from benchmarks.apis.loads.load import Goals, RestartLoad, Round
from benchmarks.apis.loads.repeated import OFFSET_FETCH
from benchmarks.apis.producer import KEYED, SmallProducer, Traffic
from benchmarks.apis.scene import LATEST, Scene
from benchmarks.apis.stage import Stage
from benchmarks.apis.timing import Sample, usage_of
from benchmarks.apis.wire import RefusedError
from benchmarks.growth.requests import TIMEOUT_MS, partitions_of
from benchmarks.growth.site import PATIENCE_S, wait_for
from benchmarks.side_by_side.machine import memory_mb
from kstore._native.batches.batch import RecordBatch
from kstore._native.batches.builder import BatchBuilder, control_batch
from kstore.cluster.controller.controller_decisions import PREFERRED
from kstore.protocol.messages.consumer_protocol import encode_versioned
from kstore.protocol.messages.elect_leaders import ElectLeadersRequest
from kstore.protocol.messages.group_records import OffsetCommitKey, OffsetCommitValue
from kstore.server.java_hash import partition_for
from tests.judge.java import wait_until

OFFSETS, OFFSETS_PARTITIONS = "__consumer_offsets", 50
MEMBERS, OFFSETS_PER_COMMIT = 4, 5
LAST_COMMITTED = 0x1234567890
PRODUCER_ID = 9000
COMMIT = 1
POLL_INTERVAL_S = 0.05
PRODUCE_WARM_UP_S = 3
PAYMENTS = Traffic("payments", 24, 100)
# Kafka's controller would otherwise wait 9 s for the session of the killed broker.
SHORT_SESSIONS = {"broker.session.timeout.ms": "2000", "broker.heartbeat.interval.ms": "300"}
# The last replica of a partition would otherwise try for 15 s to hand it over.
QUICK_STOPS = {"controlled.shutdown.retry.backoff.ms": "100"}


# --- generated logs ---


def log_of(batches: Iterable[bytes]) -> bytes:
    """A segment of batches that all begin at 0. The base offset is their first field, and outside the checksum."""
    data, offset = bytearray(), 0
    for batch in batches:
        data += struct.pack(">q", offset) + batch[8:]
        offset += RecordBatch(batch).next_offset
    return bytes(data)


def plant(directory: Path, log: bytes) -> None:
    """Writes the segment of an empty partition of a stopped broker."""
    (directory / f"{0:020}.log").write_bytes(log)
    (directory / "leader-epoch-checkpoint").write_text("0\n1\n0 0\n")


def transactional(producer_id: int, sequence: int) -> dict[str, int]:
    return {"producer_id": producer_id, "producer_epoch": 0, "base_sequence": sequence, "is_transactional": True}


def commit_marker(producer_id: int) -> bytes:
    identity = {"producer_id": producer_id, "producer_epoch": 0}
    return bytes(control_batch(COMMIT, timestamp=now_ms(), partition_leader_epoch=0, **identity))


def commit_batches(group: str, member: int, offset: int, is_transactional: bool) -> list[bytes]:
    producer_id = PRODUCER_ID + member
    builder = BatchBuilder(partition_leader_epoch=0, **transactional(producer_id, 0) if is_transactional else {})
    value = encode_versioned(OffsetCommitValue(offset=offset, leader_epoch=-1, commit_timestamp=now_ms()), 3)
    for index in range(member, MEMBERS * OFFSETS_PER_COMMIT, MEMBERS):
        key = OffsetCommitKey(group=group, topic=KEYED.topic, partition=index)
        builder.append(now_ms(), encode_versioned(key, 1), value)
    return [bytes(builder.build()), *([commit_marker(producer_id)] if is_transactional else [])]


def plant_commits(
    scene: Scene, group_count: int, megabytes: int, replicas: Sequence[int], *, is_transactional: bool
) -> list[str]:
    """Fills an active segment of the offsets topic for each group. It is not compacted below 100 MB."""
    configs = {"cleanup.policy": "compact", "segment.bytes": str(100 << 20)}
    scene.create([OFFSETS], OFFSETS_PARTITIONS, configs, replicas=replicas, is_empty=True)
    groups = [f"order-service-{number}" for number in range(group_count)]
    directories = {
        group: [
            scene.site.brokers[each].partition_directory(OFFSETS, partition_for(group, OFFSETS_PARTITIONS))
            for each in replicas
        ]
        for group in groups
    }
    wait_for(lambda: all(each.exists() for of_group in directories.values() for each in of_group), "all replicas")
    for broker_id in scene.site.brokers:
        scene.site.stop(broker_id)
    for group in groups:
        turn = [batch for member in range(MEMBERS) for batch in commit_batches(group, member, 1, is_transactional)]
        turns = scene.scaled(megabytes * 10**6) // sum(map(len, turn))
        log = log_of(turn * turns + commit_batches(group, 0, LAST_COMMITTED, is_transactional))
        for directory in directories[group]:
            for file in directory.glob("0*"):
                file.unlink()  # The start builds the indexes.
            plant(directory, log)
    for broker_id in scene.site.brokers:
        scene.site.start(broker_id)
    return groups


def wait_for_offsets(scene: Scene, broker_id: int, groups: Sequence[str]) -> None:
    """Waits until the broker serves the last commit of each group."""
    wire = scene.connect(broker_id)

    def has_last_commit(group: str) -> bool:
        try:
            topics = wire.query(scene.fetch_offsets([group], None, OFFSET_FETCH)).topics
        except RefusedError:
            return False
        return any(each.committed_offset == LAST_COMMITTED for topic in topics for each in topic.partitions)

    wait_until(lambda: all(map(has_last_commit, groups)), timeout=PATIENCE_S, what=OFFSETS, interval=POLL_INTERVAL_S)


# --- the loads ---


def measure_start(scene: Scene, producer: SmallProducer, traffic: Traffic, finish: Callable[[], None]) -> Sample:
    """The small producer begins when all its partitions take records. The measurement ends after `finish`."""
    began = time.monotonic()
    scene.site.start(1)
    scene.connect().insist(scene.produce({traffic.topic: traffic.partitions}, event_batch()))
    with producer.sending(scene.broker.port, traffic):
        finish()
        used, elapsed_s = usage_of([scene.broker.pid]), time.monotonic() - began
    return Sample(*used, elapsed_s, producer.longest_wait_s, peak_mb=memory_mb(scene.broker.pid, "VmHWM"))


def crash_transactions(scene: Scene, producer: SmallProducer) -> Round:
    """The logs are like an hour of Kafka Streams. Each round starts on a new copy of the crashed directory."""
    scene.create([PAYMENTS.topic], PAYMENTS.partitions, is_empty=True)
    marker = commit_marker(PRODUCER_ID)
    log = log_of(
        batch
        for number in range(scene.scaled(36_000))
        for batch in (event_batch(2, partition_leader_epoch=0, **transactional(PRODUCER_ID, 2 * number)), marker)
    )
    scene.site.stop(1, is_clean=False)
    live = scene.broker.log_directory
    crashed = live.rename(live.with_name("crashed"))

    def run() -> Sample:
        subprocess.run(["cp", "-a", crashed, live], check=True)  # It keeps the empty indexes sparse.
        for index in range(PAYMENTS.partitions):
            plant(scene.broker.partition_directory(PAYMENTS.topic, index), log)
        sample = measure_start(scene, producer, PAYMENTS, lambda: None)
        ends = scene.connect().query(scene.list_offsets({PAYMENTS.topic: PAYMENTS.partitions}, LATEST))
        assert all(each.offset > 3 * scene.scaled(36_000) for each in ends.topics[0].partitions), "a log was cut"
        scene.site.stop(1, is_clean=False)
        shutil.rmtree(live)
        return sample

    return run


def offsets_start_eos(scene: Scene, producer: SmallProducer) -> Round:
    groups = plant_commits(scene, 1, 95, [1], is_transactional=True)
    scene.site.stop(1)

    def run() -> Sample:
        sample = measure_start(scene, producer, KEYED, lambda: wait_for_offsets(scene, 1, groups))
        scene.site.stop(1)
        return sample

    return run


def offsets_move(scene: Scene, producer: SmallProducer) -> Round:
    """Broker 2 stops, and broker 1 takes its groups. The CPU time is that of the two brokers that stay."""
    groups = plant_commits(scene, 4, 50, [2, 1], is_transactional=False)
    brokers = scene.site.brokers
    staying = [brokers[1].pid, brokers[3].pid]

    def run() -> Sample:
        if not brokers[2].is_running:
            scene.site.start(2)
        wait_for(lambda: is_led_by_broker_2(scene), "the preferred leaders")
        wait_for_offsets(scene, 2, groups)
        warm_up_produce(scene)
        with producer.sending(scene.broker.port, KEYED):
            before, began = usage_of(staying), time.monotonic()
            brokers[2].signal(signal.SIGTERM)
            wait_for_offsets(scene, 1, groups)
            used, elapsed_s = usage_of(staying).since(before), time.monotonic() - began
        brokers[2].wait_for_end(PATIENCE_S)
        return Sample(*used, elapsed_s, producer.longest_wait_s)

    return run


def is_led_by_broker_2(scene: Scene) -> bool:
    """True if it leads the offsets topic and both replicas are in sync. Otherwise asks for an election."""
    partitions = [each for (topic, _), each in partitions_of(scene.site).items() if topic == OFFSETS]
    if partitions and all(each.leader_id == 2 and len(each.isr_nodes) == 2 for each in partitions):
        return True
    election = ElectLeadersRequest(election_type=PREFERRED, topic_partitions=None, timeout_ms=TIMEOUT_MS)
    scene.site.ask_controller(election, 2)
    return False


def warm_up_produce(scene: Scene) -> None:
    wire, request = scene.connect(), scene.produce({KEYED.topic: 3}, event_batch())
    end = time.monotonic() + (PRODUCE_WARM_UP_S if scene.is_kafka else 0)
    while time.monotonic() < end:
        wire.insist(request)


LOADS = [
    RestartLoad(
        "offsets-move",
        "a coordinator stops, and the next loads 2.7 million commits",
        Goals(0.25, 50),
        offsets_move,
        Stage(QUICK_STOPS, is_cluster=True),
    ),
    RestartLoad(
        "crash-transactions",
        "a start after kill -9 with 864,000 transactions",
        Goals(0.25),
        crash_transactions,
        Stage(SHORT_SESSIONS),
    ),
    RestartLoad(
        "offsets-start-eos",
        "a start with 95 MB of exactly-once commits",
        Goals(peak_mb=100),
        offsets_start_eos,
        Stage(),
    ),
]
