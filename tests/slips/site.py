"""The brokers of one back end, each with two log directories, and a topic whose records they have acknowledged."""

import contextlib
import re
import sys
from collections.abc import Mapping
from pathlib import Path

from confluent_kafka.admin import AdminClient

from tests.chaos.cluster import eventually
from tests.judge.java import JudgeError
from tests.judge.kstore import KstoreServer
from tests.kraft.kraft_brokers import unique_name
from tests.zk.zk_brokers import Ledger, consumed, create_topic, partition_of, wait_for_isr, wait_for_same_logs

ALONE, ZOOKEEPER, KRAFT = "alone", "zookeeper", "kraft"
SETTINGS = {"log.segment.bytes": "2000", "auto.create.topics.enable": "false"}


class Broker(KstoreServer):
    def __init__(self, directory: Path, number: int, settings: Mapping[str, str]) -> None:
        self.id = number
        self.disks = [directory / str(number) / name for name in ("disk-a", "disk-b")]
        own = {"log.dirs": ",".join(map(str, self.disks)), "metadata.log.dir": str(directory / str(number) / "meta")}
        super().__init__(self.disks[0], overrides={**settings, **SETTINGS, **own})
        # While it is set, each start is killed at a step that is not in this file.
        self.killed_steps: Path | None = None

    def command(self) -> list[str]:
        command = super().command()
        if self.killed_steps is None:
            return command
        return [sys.executable, str(Path(__file__).with_name("dying_start.py")), str(self.killed_steps), *command[3:]]

    def partition_directory(self, topic: str, partition: int = 0) -> Path:
        places = [disk / f"{topic}-{partition}" for disk in self.disks]
        return next((place for place in places if place.is_dir()), places[0])

    def tries_to_start(self) -> bool:
        """False if the process has ended."""
        try:
            self.start(90)
        except JudgeError:
            if self.is_running:
                raise
            self.wait_for_end()
            assert "Traceback" not in self.log_text(), self.log_tail()
        return self.is_running

    def start_after_kills_at_each_step(self) -> None:
        self.killed_steps = steps = self.log_file.with_name("steps")
        steps.write_text("")
        count = 0
        while not self.tries_to_start():
            count += 1
            if len(steps.read_text().splitlines()) < count:
                break  # The broker has refused the start.
        self.killed_steps = None
        assert count > 2, steps.read_text()

    def reboot(self) -> None:
        """The files as the broker finds them after a restart of its machine."""
        for file in (disk / ".kstore_incarnation" for disk in self.disks):
            with contextlib.suppress(FileNotFoundError):
                file.write_text(re.sub("boot.id=.*", "boot.id=earlier", file.read_text()))


class Site:
    """The slips happen to `brokers[0]`, which leads the topic."""

    def __init__(self, kind: str, brokers: list[Broker]) -> None:
        self.kind = kind
        self.brokers = brokers
        self.victim = brokers[0]
        self.topic = unique_name()
        self.acknowledged: dict[int, bytes] = {}

    @property
    def running(self) -> list[Broker]:
        return [each for each in self.brokers if each.is_running]

    @property
    def partition(self) -> Path:
        return self.victim.partition_directory(self.topic)

    def start(self) -> None:
        for broker in self.brokers:
            if not broker.is_running:
                broker.start(90)
        admin = AdminClient({"bootstrap.servers": self.victim.bootstrap})
        ids = {each.id for each in self.brokers}
        eventually(lambda: set(admin.list_topics(timeout=10).brokers), wanted=ids.issubset)

    def create_topic(self, **config: str) -> None:
        """The topic has a partition in each log directory."""
        replicas = [each.id for each in self.brokers]
        create_topic(self.running, self.topic, [replicas] * 2, min_insync_replicas=str(min(2, len(replicas))), **config)
        self.acknowledged = {}
        for broker in self.running:
            self.wait_until_known(broker)

    def wait_until_known(self, broker: Broker) -> None:
        eventually(lambda: partition_of([broker], self.topic), wanted=bool, what=f"broker {broker.id} knows the topic")

    def write(self, count: int) -> None:
        """Each record is a batch, and about ten of them fill a segment."""
        ledger = Ledger(self.running, self.topic, **{"batch.num.messages": 1, "enable.idempotence": True})
        ledger.produce(count)
        ledger.flush()
        assert len(ledger.acknowledged) == count, ledger.failed
        self.acknowledged |= ledger.acknowledged

    def stop_at_the_worst_moment(self, *, is_killed: bool = False) -> None:
        """Afterwards the victim is the last leader, the second broker has all records too, and the third has not."""
        self.create_topic()
        self.write(25)
        self.stop_others_after_more_records()
        self.victim.kill() if is_killed else self.victim.stop()

    def stop_others_after_more_records(self) -> None:
        for broker in reversed(self.brokers[1:]):
            broker.stop()
            wait_for_isr([self.victim], self.topic, {each.id for each in self.running})
            if len(self.running) == 2:
                self.write(20)
        if self.kind == ALONE:
            self.write(20)

    def assert_all_replicas_have_all_records(self) -> None:
        wait_for_isr(self.brokers, self.topic, {each.id for each in self.brokers}, timeout=60)
        wait_for_same_logs(self.brokers, self.topic)
        assert consumed(self.brokers, self.topic, len(self.acknowledged), timeout=10) == self.acknowledged
