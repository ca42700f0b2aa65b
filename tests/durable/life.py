"""One life of a durable broker: it checks what earlier lives have acknowledged, and then takes random steps."""

import time
from contextlib import suppress

import kstore
from kstore.embedded import broker
from kstore.log.journal import journal_file
from kstore.server.app import App
from kstore.server.config.server_config import ServerConfig
from tests.fix_broker import Client, batch, produce_request, records_in
from tests.judge.java import wait_until
from tests.server.handlers.raw_member import Member
from tests.server.log_dir_moves.test_log_dir_moves import move
from tests.server.transactions.test_transactions import TransactionalProducer
from tests.server.transactions.test_version_2 import can_initialize

SMALL = {"segment_bytes": "6000", "file_delete_delay_ms": "0"}
TOPICS = {
    "plain": (3, SMALL),
    "zeros": (1, {"preallocate": "true", "segment_bytes": "200000"}),
    "compacted": (1, SMALL | {"cleanup_policy": "compact", "min_cleanable_dirty_ratio": "0"}),
    "expiring": (1, SMALL | {"retention_bytes": "7000"}),
    "recreated": (1, SMALL),
    "truncated": (1, SMALL),
    "tiered": (1, SMALL | {"remote_storage_enable": "true", "local_retention_bytes": "0"}),
    "orders": (1, SMALL),
}
PARTITIONS = [(topic, number) for topic, (count, _) in TOPICS.items() for number in range(count) if topic != "orders"]
DIRECTORIES = ("a", "b")
# A file of this size is full after 30 rounds.
FILE_BYTES = 256 * 1024


def content_of(records):
    """A value is a unique name, and padding."""
    return {record.offset: (record.key.decode(), record.value.decode().rstrip("*")) for record in records}


class Life:
    def __init__(self, root, ledger, chance):
        journal_file.MIN_FILE_BYTES, journal_file.MAX_FILE_BYTES = FILE_BYTES // 8, FILE_BYTES
        journal_file.IN_MEMORY = ()
        # Only the library truncates, and only `kstore-server` takes several directories.
        broker.config_of = lambda path, overrides, **_: ServerConfig.from_arguments(path, 0, overrides)
        broker.App = lambda config, **_: App(config)
        self.root, self.ledger, self.chance = root, ledger, chance
        config = {
            "log.dirs": ",".join(str(root / name) for name in DIRECTORIES),
            "offsets.topic.num.partitions": "1",
            "offsets.topic.segment.bytes": "3000",
            "transaction.state.log.num.partitions": "1",
            "remote.log.storage.system.enable": "true",
            "rsm.config.url": f"file://{root.parent}/store",
            "auto.create.topics.enable": "false",
            # A life is shorter than the default pauses of retention and of the cleaner.
            "log.initial.task.delay.ms": "0",
            "log.retention.check.interval.ms": "1",
            "log.cleaner.backoff.ms": "1",
        }
        self.broker = kstore.Broker(root / DIRECTORIES[0], config=config, durable=True)
        self.client = Client(self.broker.port)
        for topic in TOPICS.keys() - self.broker.topics.keys():
            self.create(topic)
        self.group = Member(self.client, "g")
        wait_until(lambda: can_initialize(self.client, "t") or self.find_coordinators(), timeout=20, what="loaded")
        self.producer = TransactionalProducer(self.client)

    def find_coordinators(self):
        with suppress(AssertionError):
            TransactionalProducer(self.client)

    def create(self, topic):
        count, configs = TOPICS[topic]
        self.client.create_topic(topic, count, **configs)

    def read(self, topic, number):
        if topic != "tiered":
            return content_of(self.broker.log(topic, number).read(isolation="read_committed"))
        found, deadline = {}, time.monotonic() + 20
        while time.monotonic() < deadline:
            result = self.client.fetch(topic, max(found, default=-1) + 1, max_wait_ms=20, min_bytes=1)
            found |= content_of(records_in(result.records or b""))
            if result.error_code == 0 and len(found) >= result.high_watermark:
                break
        return found

    def check(self):
        for topic, number in PARTITIONS:
            name, start = f"{topic}-{number}", self.broker.log(topic).start_offset if topic == "expiring" else 0
            self.ledger.check(name, self.read(topic, number), start=start, is_compacted=topic == "compacted")
        self.ledger.check("orders-0", orders := self.read("orders", 0))
        assert self.ledger.committed <= {value for _, value in orders.values()}, "a transaction is lost"
        self.group.find()
        wait_until(lambda: self.group.fetch(("plain", 0))[0] == 0, timeout=20, what="the group is loaded")
        assert self.group.fetch(("plain", 0))[1]["plain", 0][0] >= self.ledger.group_offset, "an offset is lost"

    def assert_tended(self):
        compacted = self.broker.log("compacted")
        assert len(list(compacted)) < compacted.end_offset, "nothing was compacted"
        assert self.broker.log("expiring").start_offset > 0, "nothing has expired"
        assert list(self.root.parent.glob("store/*/tiered.*/0/0*")), "nothing was archived"

    def step(self):
        steps = {self.produce: 30, self.transact: 3, self.commit: 3, self.broker.tend: 1}
        steps |= {self.recreate: 1, self.truncate: 1, self.move: 1, self.clean: 2, self.delete_records: 1}
        self.chance.choices(list(steps), list(steps.values()))[0]()

    def new_value(self):
        return f"{self.chance.getrandbits(64):016x}"

    def produce(self):
        sent, batches = {}, {}
        for partition in self.chance.sample(PARTITIONS, self.chance.randint(1, len(PARTITIONS))):
            key, value = sent[partition] = (str(self.chance.randrange(5)), self.new_value())
            padded = value.ljust(self.chance.choice([0, 300, 900]), "*").encode()
            batches[partition] = batch(padded, key=key.encode(), timestamp=int(time.time() * 1000))
        for topic in self.client.ask(produce_request(batches), 9).responses:
            for each in topic.partition_responses:
                assert each.error_code == 0, (topic.name, each)
                name = f"{topic.name}-{each.index}"
                self.ledger.write("record", name, each.base_offset, *sent[topic.name, each.index])

    def transact(self):
        value, commits = self.new_value(), self.chance.random() < 0.6
        wait_until(lambda: self.producer.add(0) == {0: 0}, timeout=20, what="the last transaction has ended")
        if not commits:
            self.ledger.write("gone", value)
        assert self.producer.produce(0, value.encode()) == 0
        assert self.producer.end(commit=commits) == 0
        if commits:
            self.ledger.write("committed", value)

    def commit(self):
        offset = self.ledger.group_offset + 1
        assert self.group.commit({("plain", 0): offset}) == {("plain", 0): 0}
        self.ledger.write("offset", offset)

    def recreate(self):
        values = [value for _, value in self.ledger.records["recreated-0"].values()]
        self.ledger.write("may lose", "recreated-0", 0)
        self.broker.delete("recreated")
        self.ledger.write("gone", *values)
        self.create("recreated")

    def truncate(self):
        log = self.broker.log("truncated")
        offset = max(0, log.end_offset - self.chance.randint(1, 3))
        values = [value for at, (_, value) in self.ledger.records["truncated-0"].items() if at >= offset]
        self.ledger.write("may lose", "truncated-0", offset)
        log.truncate_to(offset)
        self.ledger.write("gone", *values)

    def delete_records(self):
        log = self.broker.log("expiring")
        log.delete_before(self.chance.randint(log.start_offset, log.end_offset))

    def move(self):
        topic, number = self.chance.choice([each for each in PARTITIONS if each[0] in ("plain", "compacted")])
        target = self.root / self.chance.choice(DIRECTORIES)
        assert move(self.client, topic, target, number) == 0
        if self.chance.random() < 0.5:
            wait_until((target / f"{topic}-{number}").exists, timeout=20, what="the partition has moved")

    def clean(self):
        """Unlike `Broker.tend`, the broker's own schedule does not retire the journal before it compacts."""
        tasks = self.broker._host.app.tasks
        self.broker.log("compacted").flush()
        self.broker._host.run(tasks.tend_logs())
        self.broker._host.run(tasks.clean_logs())
