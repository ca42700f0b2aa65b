"""A simulated cluster with a store, which a test drives step by step. The story is about the partition `key`."""

from collections.abc import Callable, Coroutine, Iterator
from contextlib import contextmanager
from typing import Any

from kstore._native.batches.batch import iter_batches
from kstore._native.batches.builder import BatchBuilder
from kstore.cluster.image import TOPIC_RESOURCE
from kstore.cluster.zk import znodes
from kstore.errors import KafkaStorageError
from kstore.log.partition.partition_log import PartitionLog
from kstore.model import READ_COMMITTED, TopicPartition
from kstore.protocol.messages.alter_replica_log_dirs import AlterReplicaLogDirsRequest
from kstore.protocol.messages.fetch import FetchRequest
from kstore.protocol.messages.list_offsets import ListOffsetsRequest
from kstore.protocol.messages.offset_for_leader_epoch import OffsetForLeaderEpochRequest
from kstore.protocol.messages.produce import ProduceRequest
from kstore.remote.manifest import Manifest
from kstore.replica.partition import Partition
from kstore.testing.znodes.tree import Operation
from tests.sim import transactional_producer as transactional
from tests.sim.admin import ALTER_VERSION, alter_request
from tests.sim.clients import FETCH_VERSION, LIST_VERSION, PRODUCE_VERSION
from tests.sim.ledger import values
from tests.sim.loop import Process, SimClock
from tests.sim.plan import PATIENCE_S
from tests.sim.scripted import KEY, Cluster
from tests.sim.tiered.plan import ON
from tests.sim.tiered.settling import unfinished_work_on
from tests.sim.tiered.store import Fault, Trouble
from tests.sim.tiered.world import TieredWorld
from tests.sim.transactions import aborted_offsets

EPOCH_VERSION, LOG_DIRS_VERSION = 4, 2
TRANSACTIONAL_ID = "story"
# Seven batches with one such value fill a segment.
VALUE_BYTES = 200


class TieredCluster(Cluster, TieredWorld):
    key = KEY
    log_dirs = 2

    def begin(self, replicas: list[int], settings: dict[str, str] | None = None, key: TopicPartition = KEY) -> None:
        self.key = key
        self.create(key, replicas, {**ON, "local.retention.bytes": "0", **(settings or {})})
        self.wait(1)

    @property
    def leader(self) -> Partition:
        return self.leader_of(self.key)

    @property
    def manifest(self) -> Manifest:
        return self.archive_of(self.key).manifest

    @property
    def isr(self) -> set[int]:
        return set(self.judge.states[self.key].isr)

    def log_on(self, number: int) -> PartitionLog:
        return self.broker(f"b{number}").partition(self.key).log

    def settle(self) -> None:
        assert self._wait(lambda: next(unfinished_work_on(self, self.key), None), "the last step"), self.violation
        self.wait(3)

    # --- faults ---

    @contextmanager
    def trouble(self, trouble: Trouble = Trouble.DOWN, **details: Any) -> Iterator[None]:
        self.bucket.faults.append(fault := Fault(trouble, **details))
        yield
        self.bucket.faults.remove(fault)

    @contextmanager
    def hidden_folder(self, broker: str = "") -> Iterator[None]:
        self.bucket.hidden[self.archive_of(self.key).folder] = broker
        yield
        self.bucket.hidden.clear()

    def await_leader(self, number: int) -> None:
        self.until(lambda: self.leads(f"b{number}", self.key))

    def elect(self, number: int) -> None:
        self.until(lambda: number in self.isr)
        self.move(self.key, sorted(self.judge.assignments[self.key], key=lambda each: each != number))
        self.admin.elect_preferred(self.key)
        self.await_leader(number)

    def move_leader_to_second_disk(self) -> None:
        request, path = AlterReplicaLogDirsRequest, self.disks.directory_of(f"b{self.leader.leader_id}", 1)
        topics = [request.AlterReplicaLogDirTopic(name=self.key.topic, partitions=[0])]
        assert self.leader.log.log_dir.path != path
        self.ask_leader(request(dirs=[request.AlterReplicaLogDir(path=path, topics=topics)]), LOG_DIRS_VERSION)
        self.until(lambda: self.leader.log.log_dir.path == path)

    def turn_on_unnoticed(self) -> None:
        self.edit_settings(b'enable":"false', b'enable":"true')

    def edit_settings(self, old: bytes, new: bytes) -> None:
        """Edits the znode without the brokers' check. No notification follows, and only broker 2 reads it."""
        zookeeper, path, first = self.zookeeper, f"{znodes.CONFIG_TOPICS}/{self.key.topic}", self.broker("b2")
        changed = zookeeper.nodes[path].data.replace(old, new)
        zookeeper.do(zookeeper.sessions[zookeeper.nodes["/controller"].owner], Operation("set", path, changed))
        self.finish(first.process, first.app.context.topics.refresh_configs([(TOPIC_RESOURCE, self.key.topic)]))

    def restart(self, *numbers: int) -> None:
        for number in numbers:
            self.kill(number)
        for number in numbers:
            self.start(number)
        self.until(lambda: self.leader and self.isr >= set(numbers))

    # --- requests ---

    def finish(self, process: Process, work: Coroutine[Any, Any, Any]) -> Any:
        task = process.context.run(self.loop.create_task, work)
        self.until(task.done)
        return task.result()

    def ask_leader(self, request: Any, version: int) -> Any:
        return self.ask([f"b{self.leader.leader_id}"], request, version)[0]

    def alter(self, settings: dict[str, str]) -> int:
        return self.ask(["b1"], alter_request(self.key.topic, settings), ALTER_VERSION)[0].responses[0].error_code

    def delete_below(self, offset: int) -> int | None:
        return self.finish(self.admin.process, self.admin.delete_below(f"b{self.leader.leader_id}", self.key, offset))

    def send(self, *words: bytes, **options: Any) -> Any:
        """Sends one batch. The options are those of `BatchBuilder`."""
        batch = BatchBuilder(**options)
        for word in words:
            batch.append(SimClock(self.loop, self.admin.process).now_ms(), None, word.ljust(VALUE_BYTES))
        part = ProduceRequest.PartitionProduceData(index=0, records=bytes(batch.build()))
        topic = ProduceRequest.TopicProduceData(name=self.key.topic, partition_data=[part])
        transactional_id = TRANSACTIONAL_ID if options.get("is_transactional") else None
        request = ProduceRequest(transactional_id=transactional_id, acks=-1, timeout_ms=4000, topic_data=[topic])
        return self.ask_leader(request, PRODUCE_VERSION).responses[0].partition_responses[0]

    def fill(self, count: int, word: bytes = b"old") -> None:
        for _ in range(count):
            assert self.send(word).error_code == 0

    def fetch(self, offset: int, last_epoch: int = -1) -> Any:
        part = FetchRequest.FetchPartition(
            fetch_offset=offset, last_fetched_epoch=last_epoch, partition_max_bytes=1 << 20
        )
        topics = [FetchRequest.FetchTopic(topic=self.key.topic, partitions=[part])]
        request = FetchRequest(
            replica_id=-1, max_wait_ms=500, min_bytes=1, isolation_level=READ_COMMITTED, topics=topics
        )
        return self.ask_leader(request, FETCH_VERSION).responses[0].partitions[0]

    def read(self, offset: int = 0) -> list[bytes]:
        """The words that a consumer with `read_committed` gets."""
        words, epoch, deadline = [], -1, self.loop.now + PATIENCE_S
        while offset < self.leader.log.log_end_offset:
            result = self.fetch(offset, epoch)
            assert result.error_code in (0, KafkaStorageError.code)
            assert self.loop.now < deadline, f"no records at offset {offset}: {result}"
            records = bytes(result.records or b"")
            found, dropped = values(records), aborted_offsets(records, result.aborted_transactions or ())
            for batch in iter_batches(records):
                if not batch.is_control and offset not in dropped:
                    words += [found[each].rstrip() for each in range(offset, batch.next_offset)]
                offset, epoch = batch.next_offset, batch.partition_leader_epoch
        return words

    def list_offset(self, timestamp: int) -> tuple[int, int]:
        """The error code and the offset."""
        part = ListOffsetsRequest.ListOffsetsPartition(timestamp=timestamp)
        topics = [ListOffsetsRequest.ListOffsetsTopic(name=self.key.topic, partitions=[part])]
        result = self.ask_leader(ListOffsetsRequest(replica_id=-1, topics=topics), LIST_VERSION).topics[0].partitions[0]
        return result.error_code, result.offset

    def epoch_end(self, epoch: int) -> tuple[int, int]:
        """The error code and the offset."""
        request = OffsetForLeaderEpochRequest
        part = request.OffsetForLeaderPartition(leader_epoch=epoch)
        topics = [request.OffsetForLeaderTopic(topic=self.key.topic, partitions=[part])]
        result = self.ask_leader(request(replica_id=-1, topics=topics), EPOCH_VERSION).topics[0].partitions[0]
        return result.error_code, result.end_offset


class Writer:
    """A transactional producer for a topic whose transactions the judge does not follow."""

    def __init__(self, cluster: TieredCluster) -> None:
        self._cluster = cluster
        self._sequence = 0
        self._client = transactional.TransactionalProducer(cluster, TRANSACTIONAL_ID, 0)
        self._client._late_share, self._client._timeout_ms = 0, 600_000
        self._finish(self._client._initialize(self._client._producer))

    def _finish(self, work: Coroutine[Any, Any, Any]) -> None:
        self._cluster.finish(self._client.process, work)

    def write(self, count: int, word: bytes) -> None:
        self._finish(self._client._add_partitions([self._cluster.key]))
        producer = self._client._producer
        identity = {"producer_id": producer.id, "producer_epoch": producer.epoch, "is_transactional": True}
        for _ in range(count):
            assert self._cluster.send(word, base_sequence=self._sequence, **identity).error_code == 0
            self._sequence += 1

    def end(self, *, commit: bool) -> None:
        cluster, client = self._cluster, self._client
        transaction = cluster.transactions.begin(TRANSACTIONAL_ID, client.name, client._producer, 0)
        self._finish(client._end(transaction, commit=commit))
        cluster.until(lambda: cluster.leader.log.last_stable_offset == cluster.leader.log.log_end_offset)


def story(steps: Callable[[TieredCluster], None]) -> Callable[[], None]:
    """Turns the steps into a test. Afterwards the cluster must recover, and pass the checks that end each seed."""

    def test() -> None:
        outcome = TieredCluster(steps, {}).run()
        assert outcome.violation is None, "\n".join(outcome.story)

    return test
