"""Brokers in this process, with one partition of many small segments, several epochs and transactions."""

import random
import shutil
import threading
import time
from collections import Counter
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager, suppress
from functools import cached_property
from pathlib import Path
from tempfile import mkdtemp
from unittest.mock import patch

from confluent_kafka.admin import AdminClient, AlterConfigOpType, ConfigEntry, ConfigResource

from kstore.errors import KafkaError
from kstore.log.file_table import STAMP_FILE
from kstore.log.partition.partition_log import PartitionLog
from kstore.log.repair.patch import SegmentWriter
from kstore.log.storage.directory import DiskDirectory
from kstore.model import TopicPartition
from kstore.server.config.server_config import ServerConfig
from kstore.server.healing.small_files import check_checkpoints, check_log_files
from kstore.testing import EphemeralBroker, EphemeralCluster
from kstore.testing.node import Node
from kstore.testing.waiting import wait_for
from tests.log.build import batch, batches_of, marker

TOPIC = "orders"
KEY = TopicPartition(TOPIC, 0)
QUICK = {
    "kstore.server.log_dir_moves.log_dir_moves.TROUBLE_S": 0.05,
    "kstore.server.background_tasks.LOG_TICK_MS": 20,
    "kstore.server.background_tasks.SPACE_CHECK_MS": 100,
    "kstore.server.healing.log_repair.FIRST_PAUSE_S": 0.02,
    "kstore.server.healing.log_repair.LONGEST_PAUSE_S": 0.3,
    "kstore.server.healing.healer.READ_PAUSE_S": 0.01,
    "kstore.server.healing.history.POLL_S": 0.01,
}
STEPS = ((SegmentWriter, "write"), (DiskDirectory, "rename"), (DiskDirectory, "sync_file"))


class Cluster(ExitStack):
    def __init__(self, directory: Path, size: int = 3, **config: str) -> None:
        super().__init__()
        self.directory = directory
        for name, value in {**QUICK, "kstore.testing.node.memory_directory": lambda: mkdtemp(dir=directory)}.items():
            self.enter_context(patch(name, value))
        self.brokers = self.enter_context(
            EphemeralCluster(size, config=config) if size > 1 else EphemeralBroker(config=config)
        )
        self.nodes = self.brokers._nodes
        self.all = self.nodes.all

    # --- contents ---

    def write(self, rng: random.Random, *, is_compacted: bool = False, **options: object) -> None:
        """Nothing is compacted before `compact`."""
        policy = {"cleanup_policy": "compact", "min_cleanable_dirty_ratio": 1.0} if is_compacted else {}
        self.brokers.create_topic(
            TOPIC, partitions=1, segment_bytes=3000, index_interval_bytes=300, **policy, **options
        )
        sequences, now_ms = Counter[int](), int(1000 * time.time()) - 60_000
        for epoch in range(3):
            if epoch and len(self.nodes.state(KEY).replicas) > 1:
                self.brokers.faults.move_leader(TOPIC)
            for _ in range(8):
                batches, open_ids = [], {}
                for producer_id in rng.choices((-1, -1, 7, 8), k=4):
                    count, now_ms = rng.randint(1, 3), now_ms + rng.randint(-2, 9)
                    producer = {"producer_id": producer_id, "producer_epoch": 0, "transactional": True}
                    producer = producer | {"base_sequence": sequences[producer_id]} if producer_id > 0 else {}
                    value = rng.randbytes(rng.randint(5, 40)) if rng.random() < 0.9 else None
                    batches.append(
                        batch(count, timestamp=now_ms, key=b"%d" % rng.randrange(60), value=value, **producer)
                    )
                    sequences[producer_id] += count
                    open_ids[producer_id] = None
                batches += [marker(each, commit=rng.random() < 0.5, timestamp=now_ms) for each in open_ids if each > 0]
                self.append(batches)

    def append(self, batches: list[bytearray]) -> None:
        node, partition = self.nodes.leader(KEY)

        def append() -> None:
            for each in batches:
                now_ms = node.context.clock.now_ms()
                _, effects = partition.append_as_leader(each, 0, len(each), 1, now_ms, origin="coordinator")
                node.context.effects.deliver(effects)

        node.host.call_locked(append)
        self.wait(lambda: partition.log.high_watermark == partition.log.log_end_offset, "the records are committed")

    @cached_property
    def admin(self) -> AdminClient:
        self.callback(delattr, self, "admin")
        return AdminClient({"bootstrap.servers": self.brokers.bootstrap_servers, "log_level": 0})

    def configure(self, *, cleanup_policy: str) -> None:
        entry = ConfigEntry("cleanup.policy", cleanup_policy, incremental_operation=AlterConfigOpType.SET)
        topic = ConfigResource("topic", TOPIC, incremental_configs=[entry])
        self.admin.incremental_alter_configs([topic])[topic].result(30)
        self.wait(
            lambda: all(cleanup_policy in self.log(each).config.cleanup_policy for each in self.all), "the policy"
        )

    def compact(self, node: Node) -> None:
        self.wait(lambda: self.log(node).high_watermark == self.log(node).log_end_offset, "all is committed")

        def compact() -> None:
            log, now_ms = self.log(node), node.context.clock.now_ms()
            log.flush(now_ms=now_ms)
            work = node.context.replicas.logs.cleaner.take_now(log, now_ms, now_ms)
            while not work.done:
                work.run()
                work.complete(now_ms)

        node.host.call_locked(compact)

    @property
    def leader(self) -> Node:
        return self.nodes.leader(KEY)[0]

    def log(self, node: Node) -> PartitionLog:
        return node.context.replicas.logs.logs[KEY]

    def segments(self, node: Node, topic: str = TOPIC) -> list[Path]:
        return [each for each in sorted(Path(node.path, f"{topic}-0").glob("*.log")) if each.stat().st_size]

    def content(self, node: Node) -> object:
        """The batches and aborted transactions, or for a compacted log its committed values. Or the error of a read."""

        def read() -> object:
            log = self.log(node)
            batches, aborted = batches_of(log), log.collect_aborted_transactions(0, log.log_end_offset)
            if not log.config.compact:
                return [bytes(each.memoryview()) for each in batches], aborted
            hidden = {(txn.producer_id, at) for txn in aborted for at in range(txn.first_offset, txn.last_offset)}
            shown = [b for b in batches if not b.is_control and (b.producer_id, b.base_offset) not in hidden]
            return {record.key: record.value for each in shown for record in each.records()}

        try:
            return node.host.call_locked(read)
        except (KafkaError, KeyError, IndexError) as error:
            return error

    # --- checks and repairs ---

    def scrub(self, *nodes: Node) -> None:
        async def check(node: Node) -> None:
            healer, log = node.host.app.tasks.healer, self.log(node)
            for segment in list(log.segments):
                await healer.check(log, segment)
            await check_log_files(node.context, healer.workers, log)
            await check_checkpoints(node.context, healer.workers, log.log_dir)

        for node in nodes or self.all:
            node.host.run(check(node))

    def damaged_ranges(self, node: Node) -> list:
        return [damaged for segment in list(self.log(node).segments) for damaged in segment.damaged_ranges]

    def wait(self, is_true: Callable[[], object], what: str) -> None:
        wait_for(what, lambda: is_true() or None)

    def wait_until_whole(self, expected: object, *nodes: Node) -> None:
        for node in nodes or self.all:
            self.wait(lambda node=node: not node.host.app.tasks.healer.repairs, f"the repair of broker {node.id}")
            self.wait(lambda node=node: self.content(node) == expected, f"the records of broker {node.id}")

    def add_directory(self, node: Node) -> str:
        path = mkdtemp(dir=self.directory)

        def config_of(first: str, overrides: list[str]) -> ServerConfig:
            return ServerConfig.from_arguments(first, 0, [*overrides, f"log.dirs={first},{path}"])

        with patch("kstore.testing.node.config_of", config_of):
            self.nodes.start(node)
        return path

    def move(self, node: Node, path: str) -> None:
        assert node.host.call_locked(lambda: node.context.log_dir_moves.ask({KEY: path})) == {KEY: None}
        self.wait(lambda: self.log(node).log_dir.path == path, "the end of the move")

    # --- kills ---

    @contextmanager
    def kill_images(self, node: Node) -> Iterator[list[Path]]:
        """Copies the broker's directory before each step of a repair, as a kill would leave it."""
        images, lock = [], threading.Lock()

        def watched(step: Callable) -> Callable:
            def run(self: object, *arguments: object) -> object:
                with lock:
                    if getattr(self, "path", "").startswith(node.path):
                        with suppress(shutil.Error):  # A file was deleted meanwhile.
                            images.append(shutil.copytree(node.path, Path(mkdtemp(dir=directory), "image")))
                    return step(self, *arguments)

            return run

        directory = self.directory
        with ExitStack() as patches:
            for kind, name in STEPS:
                patches.enter_context(patch.object(kind, name, watched(getattr(kind, name))))
            yield images

    def start_from(self, node: Node, image: Path) -> None:
        """As if the broker had been killed then, so that the cluster would know no later stamp."""
        node.stop()
        shutil.copy(Path(node.path, STAMP_FILE), image)
        shutil.rmtree(node.path)
        shutil.copytree(image, node.path)
        self.nodes.start(node)
