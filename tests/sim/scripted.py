"""A simulated cluster that a test drives step by step, instead of a plan."""

import random
from collections.abc import Callable
from pathlib import Path
from typing import Any

from kstore.model import TopicPartition
from kstore.protocol.messages.create_topics import CreateTopicsRequest
from kstore.server.metrics.replication_metrics import replication_metrics
from tests.sim.admin import CREATE_VERSION
from tests.sim.clients import Client, Producer
from tests.sim.plan import PATIENCE_S, SCRATCH, Plan
from tests.sim.world import World

KEY = TopicPartition(SCRATCH, 0)
OLD = TopicPartition("old", 0)
ALARMS = ("underreplicatedpartitions", "underminisrpartitioncount", "preferredreplicaimbalancecount")


class Cluster(World):
    """Four brokers, of which the first is the controller. The judge watches the story."""

    log_dirs = 1

    def __init__(self, story: Callable[[Cluster], None], overrides: dict[str, str]) -> None:
        super().__init__(Plan(1, 4, self.log_dirs, 0, (), 0, ()), overrides=overrides)
        self._story = story

    def _run(self) -> None:
        for broker in self.brokers:
            self.start(broker.id)
        self.admin.start()
        self._story(self)
        self.is_quiet = True
        self.faults.mend_all()
        if self._wait(self._missing, "the story"):
            self._compare()

    def until(self, condition: Callable[[], object]) -> None:
        is_met = self.loop.run_until(self.loop.now + PATIENCE_S, lambda: bool(self.violation or condition()))
        assert (is_met, self.violation) == (True, None), "\n".join(self.story)

    def wait(self, seconds: float) -> None:
        assert self._pass(self.loop.now + seconds), self.violation

    def start(self, number: int) -> None:
        self.brokers[number - 1].start()
        self.until(lambda: self.brokers[number - 1].has_started)
        self.wait(1)

    def kill(self, number: int) -> None:
        self.brokers[number - 1].kill()
        self.until(lambda: f"/brokers/ids/{number}" not in self.zookeeper.nodes)

    def ask(self, hosts: list[str], request: Any, version: int) -> list[Any]:
        client = Client(self, "client", random.Random(1))
        tasks = [
            client.process.context.run(self.loop.create_task, client.ask(each, request, version)) for each in hosts
        ]
        self.until(lambda: all(task.done() for task in tasks))
        return [task.result() for task in tasks]

    def create(self, key: TopicPartition, replicas: list[int], configs: dict[str, str] | None = None) -> None:
        request = CreateTopicsRequest
        topic = request.CreatableTopic(
            name=key.topic,
            num_partitions=-1,
            replication_factor=-1,
            assignments=[request.CreatableReplicaAssignment(partition_index=0, broker_ids=replicas)],
            configs=[request.CreatableTopicConfig(name=name, value=value) for name, value in (configs or {}).items()],
        )
        self.ask(["b1"], request(topics=[topic], timeout_ms=5000), CREATE_VERSION)
        self.until(lambda: self.leads(f"b{replicas[0]}", key))

    def delete(self, key: TopicPartition) -> None:
        self.admin.delete(key.topic)
        self.until(lambda: key not in self.judge.assignments)

    def move(self, key: TopicPartition, replicas: list[int]) -> None:
        self.admin.reassign(key, replicas)
        self.until(lambda: self.judge.assignments[key] == tuple(replicas) and not self.judge.adding[key])

    def begin_slow_move(self, original: list[int], target: list[int]) -> None:
        """Starts a producer, and a move in which broker 4 copies nothing."""
        self.create(KEY, original, {"min.insync.replicas": str(len(original) + 1)})
        self.produce()
        for number in (1, 2, 3):
            self.network.cut("b4", f"b{number}")
        self.admin.reassign(KEY, target)
        self.until(lambda: self.judge.adding[KEY] and self.isr == {*original, *target} - {4})

    def mend(self) -> None:
        for number in (1, 2, 3):
            self.network.mend("b4", f"b{number}")

    def produce(self) -> None:
        self.producers.append(producer := Producer(self, "p", random.Random(1), KEY, acks=-1, idempotent=True))
        producer.start()
        self.expect_writes()

    def expect_writes(self) -> None:
        wanted = self.ledger.counts()["acknowledged"] + 20
        self.until(lambda: self.ledger.counts()["acknowledged"] >= wanted)

    @property
    def isr(self) -> set[int]:
        return set(self.judge.states[KEY].isr)

    def alarms(self) -> set[str]:
        families = [
            each for broker in self.brokers if broker.is_alive for each in replication_metrics(broker.app.context)
        ]
        return {
            name
            for name in ALARMS
            for each in families
            if getattr(each, "name", "").endswith(name) and each.samples[0].value
        }

    def old_directories(self) -> list[str]:
        """The last words in the names of the directories of `OLD` on broker 4."""
        return sorted(each.name.rpartition("-")[2] for each in Path(self.disks.directory_of("b4", 0)).glob("old-*"))


def run(story: Callable[[Cluster], None], overrides: dict[str, str] | None = None) -> None:
    outcome = Cluster(story, overrides or {}).run()
    assert outcome.violation is None, "\n".join(outcome.story)
