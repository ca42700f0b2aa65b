"""An operator who starts, repeats, changes and cancels moves under load, while topics and brokers come and go."""

import random
import threading
from collections.abc import Callable, Mapping
from functools import partial

from confluent_kafka import Consumer, KafkaError, KafkaException, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, NewTopic

from kstore.cli.clients.pool import Pool
from kstore.cli.clients.survey import Survey
from kstore.cli.moves.throttle import throttled_topics
from tests.chaos.cluster import eventually
from tests.cli.run import Kstore, Ran
from tests.judge.kstore import KstoreServer
from tests.judge.librdkafka_settings import NO_REBOOTSTRAP
from tests.zk.zk_brokers import bootstrap

PATIENCE_S = 120
FINISH = f"--execute --throttle 1GB --wait {PATIENCE_S}"
# With small batches and fetches, the slow throttle keeps a move of so many records running.
FIRST_RECORDS, RECORD_BYTES = 60, 1000
CLIENT = NO_REBOOTSTRAP | {
    "log_level": 0,
    "reconnect.backoff.max.ms": 200,
    "reconnect.backoff.ms": 20,
    "retry.backoff.ms": 20,
    "retry.backoff.max.ms": 100,
    "topic.metadata.refresh.interval.ms": 500,
}
# The refusals that are right while a broker is down, and those that may come just after any change.
WHILE_DOWN = (
    "does not list as live",
    "without a leader",
    "too few brokers",
    "has no live broker",
    "is not live",
    "were not checked",
    "would require an unclean leader election",
)
AFTER_CHANGE = ("would have", "replication factor is changed", "would discard an in-sync replica")


class Topic:
    """A topic, and a producer that keeps writing numbered records to all its partitions."""

    def __init__(self, servers: str, name: str, partitions: int, factor: int) -> None:
        self.name, self.partitions, self.factor = name, partitions, factor
        self._config = CLIENT | {"bootstrap.servers": servers}
        self._producer = Producer(self._config | {"enable.idempotence": True, "batch.size": 4000})
        self._count = 0
        self._is_stopped = threading.Event()
        self._thread = threading.Thread(target=self._keep_writing)
        self._producer.list_topics(name, PATIENCE_S)  # Otherwise it waits for a timer before its first request.
        for _ in range(FIRST_RECORDS):
            self._write()
        assert self._producer.flush(PATIENCE_S) == 0
        self._thread.start()

    def _write(self) -> None:
        for partition in range(self.partitions):
            self._producer.produce(self.name, bytes(RECORD_BYTES), str(self._count), partition)
        self._count += 1

    def _keep_writing(self) -> None:
        while not self._is_stopped.wait(0.05):
            self._write()

    def _stop(self) -> None:
        self._is_stopped.set()
        self._thread.join()

    def close(self) -> None:
        self._stop()
        self._producer.purge()
        del self._producer  # It must not write to a later topic with this name.

    def check_records(self) -> None:
        def read() -> int:
            for message in consumer.consume(1000, 0.05):
                if message.error() is None:
                    found[message.partition()].append(int(message.key()))
            return min(map(len, found))

        self._stop()
        assert self._producer.flush(PATIENCE_S) == 0
        found: list[list[int]] = [[] for _ in range(self.partitions)]
        consumer = Consumer(self._config | {"group.id": "none", "enable.auto.commit": False, "fetch.wait.max.ms": 10})
        try:
            consumer.assign([TopicPartition(self.name, each, 0) for each in range(self.partitions)])
            eventually(read, wanted=lambda count: count >= self._count, timeout=PATIENCE_S, what=self.name)
        finally:
            consumer.close()
        assert found == [list(range(self._count))] * self.partitions


class Operator:
    """At most one broker is down at a time. `history` explains a failure."""

    def __init__(self, kstore: Kstore, brokers: Mapping[int, KstoreServer], seed: int) -> None:
        self._kstore, self._brokers, self._seed = kstore, brokers, seed
        self._random = random.Random(seed)
        self._servers = bootstrap(brokers.values())
        self._topics: dict[str, Topic] = {}
        self._down: int | None = None
        self._last = "cluster rebalance"
        self.history: list[str] = []

    def work(self, steps: int) -> None:
        weights = {
            self.reassign: 5,
            self.rebalance_or_drain: 4,
            self.repeat: 3,
            self.cancel: 2,
            self.change_factor: 1,
            self.create_topic: 2,
            self.delete_topic: 2,
            self.stop_or_start_broker: 2,
        }
        self.create_topic()
        self.create_topic()
        for step in self._random.choices(list(weights), list(weights.values()), k=steps):
            step()

    def finish(self) -> None:
        if self._down is not None:
            self.stop_or_start_broker()
        drain = f"cluster drain {self._random.choice(self._live)} {FINISH}"
        rebalance, cancel = f"cluster rebalance {FINISH}", "topics reassign --cancel"
        for line in self._random.choice([[rebalance], [cancel], [drain, cancel]]):
            self._insist(line)

    def check(self) -> None:
        def is_settled(survey: Survey) -> bool:
            counts = {
                (name, len(each.replicas), len(each.isr)) for name in self._topics for each in survey.topics[name]
            }
            return counts == {(name, each.factor, each.factor) for name, each in self._topics.items()}

        self._wait_for_all(is_settled, "each topic has its replication factor")
        assert self._run("topics reassign --list --json").rows == []
        with Pool(self._servers, PATIENCE_S) as pool:
            eventually(lambda: throttled_topics(pool), wanted=lambda found: not found)
        eventually(lambda: self._run("cluster config").out, wanted=lambda text: "throttled" not in text)
        for topic in self._topics.values():
            topic.check_records()

    def close(self) -> None:
        """Leaves the cluster ready for the next seed."""
        if self._down is not None:
            self.stop_or_start_broker()
        for name in list(self._topics):
            self._delete(name)

    # --- steps ---

    def reassign(self) -> None:
        topic = self._choose_topic()
        partition = self._random.randrange(topic.partitions)
        spread = f"{topic.name} --brokers {self._choose_brokers(self._random.randint(topic.factor, len(self._live)))}"
        exact = f"{topic.name}:{partition} --replicas {self._choose_brokers(topic.factor)}"
        self._last = f"topics reassign {self._random.choice([spread, exact])}"
        self.repeat()

    def rebalance_or_drain(self) -> None:
        drain = f"cluster drain {self._down or self._random.choice(self._live)}"
        self._last = drain if self._down else self._random.choice([drain, "cluster rebalance"])
        self.repeat()

    def repeat(self) -> None:
        start = "--execute --wait 0" if "drain" in self._last else "--execute"  # Otherwise a drain awaits its moves.
        self._run(f"{self._last} {start} {self._random.choice(['--throttle 1kB'] * 4 + ['--throttle 1GB', ''])}")

    def cancel(self) -> None:
        name = self._choose_topic().name
        self._run(f"topics reassign {self._random.choice(['', name, f'{name}:0'])} --cancel")

    def change_factor(self) -> None:
        if self._down is None:
            topic, self._last = self._choose_topic(), "cluster rebalance"
            topic.factor = self._random.randint(1, 3)
            self._insist(
                f"topics reassign {topic.name} --brokers {self._choose_brokers(3)} --copies {topic.factor} {FINISH}"
            )

    def create_topic(self) -> None:
        """Uses the name of a deleted topic again, unless its deletion still waits for a broker."""
        name = next(name for number in range(99) if (name := f"seed-{self._seed}-{number}") not in self._topics)
        factor = self._random.randint(1, 3)
        replicas = [self._random.sample(self._live, factor) for _ in range(self._random.randint(1, 3))]
        self.history.append(f"create {name} on {replicas}")
        admin = AdminClient(CLIENT | {"bootstrap.servers": self._live_servers})
        try:
            admin.create_topics([NewTopic(name, len(replicas), replica_assignment=replicas)])[name].result(PATIENCE_S)
        except KafkaException as error:
            if error.args[0].code() != KafkaError.TOPIC_ALREADY_EXISTS:
                raise
            return
        self._wait_for_all(lambda survey: survey.topics.get(name), f"{name} exists")
        self._topics[name] = Topic(self._live_servers, name, len(replicas), factor)

    def delete_topic(self) -> None:
        if len(self._topics) > 1:
            self._delete(self._choose_topic().name)
            self._last = "cluster rebalance"

    def stop_or_start_broker(self) -> None:
        if self._down is None:
            self._down = number = self._random.choice(self._live)
            action = self._random.choice(["stop", "stop", "stop", "kill"])
        else:
            number, action, self._down = self._down, "start", None
        self.history.append(f"{action} broker {number}")
        getattr(self._brokers[number], action)()
        self._wait_for_all(self._shows_brokers, "the change of brokers is known")

    # --- helpers ---

    @property
    def _live(self) -> list[int]:
        return [each for each in self._brokers if each != self._down]

    @property
    def _live_servers(self) -> str:
        return bootstrap(self._brokers[each] for each in self._live)

    def _shows_brokers(self, survey: Survey) -> bool:
        has_leaders = self._down is not None or all(each.leader for each in survey.partitions.values())
        return sorted(survey.brokers) == self._live and survey.controller_id in self._live and has_leaders

    def _choose_topic(self) -> Topic:
        return self._random.choice(list(self._topics.values()))

    def _choose_brokers(self, count: int) -> str:
        return ",".join(map(str, self._random.sample(self._live, count)))

    def _delete(self, name: str) -> None:
        self._topics.pop(name).close()
        self.history.append(f"delete {name}")
        admin = AdminClient(CLIENT | {"bootstrap.servers": self._live_servers})

        def is_deleted(survey: Survey) -> bool:
            """Repeats the request, because a busy KRaft controller drops one whose short timeout has passed."""
            if name not in survey.topics:
                return True
            try:
                admin.delete_topics([name], operation_timeout=0.1)[name].result(PATIENCE_S)
            except KafkaException as error:
                if error.args[0].code() not in (KafkaError.REQUEST_TIMED_OUT, KafkaError.UNKNOWN_TOPIC_OR_PART):
                    raise
            return False

        self._wait_for_all(is_deleted, f"{name} is deleted")

    def _run(self, line: str) -> Ran:
        ran = self._kstore(*line.split(), "-b", self._live_servers, "--timeout", 60)
        self.history.append(f"$ kstore {line}\n{ran.out}{ran.err}")
        refusals = AFTER_CHANGE + (WHILE_DOWN if self._down else ())
        refusals += ("not finished after 0 s",)
        assert ran.status == 0 or any(each in ran.err for each in refusals), ran.err
        return ran

    def _insist(self, line: str) -> None:
        eventually(lambda: self._run(line), wanted=lambda ran: ran.status == 0, timeout=PATIENCE_S)

    def _wait_for_all(self, is_reached: Callable[[Survey], object], what: str) -> None:
        """Asks each live broker, because they learn of a change at different times."""
        for number in self._live:
            with Pool(self._brokers[number].bootstrap, PATIENCE_S) as pool:
                eventually(
                    partial(Survey, pool),
                    wanted=is_reached,
                    timeout=PATIENCE_S,
                    what=what,
                    shown=lambda survey: survey.topics,
                )
