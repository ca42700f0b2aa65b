"""The life of a directory on which stores and brokers take turns, with transactions, groups and a second disk.

The seed decides all steps. Only the moments of background work differ between two runs.
"""

import logging
import re
import shutil
import time
from contextlib import suppress
from random import Random

import kstore
from kstore.log.storage.directory import parse_partition_metadata
from tests.fix_broker import Client, batch
from tests.ordinary import clients
from tests.ordinary.life import assert_intact, no_warnings
from tests.ordinary.owners import BROKER, OFFLINE, REFUSED, SERVER, STORE, Owner
from tests.ordinary.program import Program, Warnings
from tests.ordinary.turns_model import DAY_MS, DEFAULTS, HEIR, LEDGER, PARTITIONS, PRICES, PartitionModel
from tests.server.shares.share_clients import ACCEPT, Queue, configure, wait

GROUP = "billing"

# The manual announces these warnings for the steps below. Every other one fails the check.
EXPECTED = re.compile("must be in another one|is ahead of the log, and is cut|Kafka 3.9 does not start")


class Turns:
    def __init__(self, root, seed):
        self.random = random = Random(f"turns {seed}")
        self.root = root
        self.disks = [root / "a", root / "b"][: random.choice([1, 2])]
        self.models = {key: PartitionModel(key[0]) for key in PARTITIONS}
        self.defaults = {name: values[0] for name, values in DEFAULTS.items()}
        self.now_ms = int(time.time() * 1000)
        self.kind = self.program = self.port = self.client = None
        self.story = []
        # Each life leaves out some steps, so that the others come more often, and no first fault hides a second one.
        optional = [self.truncate, self.transact, self.consume, self.share, self.set_default, self.restore]
        self.left_out = [step for step in optional if random.random() < 0.25]

    def run(self, steps):
        try:
            self.create_topics()
            for _ in range(steps):
                weights = self.choices() | dict.fromkeys(self.left_out, 0)
                self.take(*self.random.choices(list(weights), weights.values()))
            if self.program is not None:
                self.take(self.close)
            self.open(SERVER)
            self.take(self.consume)
        except BaseException as error:
            error.add_note("\n".join(self.story))
            raise
        finally:
            if self.program is not None:
                self.kill()

    def take(self, step):
        self.story.append(step.__name__)
        self.allow_removals()
        step()
        self.allow_removals()
        self.check()

    def choices(self):
        if self.program is None:
            return {self.start: 12, self.restore: 1}
        steps = {self.pass_time: 2, self.close: 3, self.kill: 2}
        if self.kind != SERVER:
            steps |= {self.append: 5, self.truncate: 4, self.compact: 2}
        # A `Broker` on one of two disks may lack the internal topics.
        if self.kind == SERVER or (self.kind == BROKER and len(self.disks) == 1):
            steps |= {self.produce: 3, self.transact: 4, self.consume: 3, self.share: 2, self.set_default: 3}
        return steps | {self.move: 2 * (self.kind == SERVER and len(self.disks) > 1)}

    def call(self, name, *arguments, **keywords):
        self.story.append(f"    {name}{arguments!r:.300}")
        result = self.program.call(name, *arguments, **keywords)
        self.story[-1] += f" -> {result}"
        return result

    def on_warnings(self, lines):
        unexpected = [line for line in lines if not EXPECTED.search(line)]
        assert not unexpected, "\n".join(unexpected)

    def create_topics(self):
        self.open(STORE)
        self.call("create", LEDGER, partitions=2, segment_bytes=400)
        self.close()
        self.open(SERVER)
        self.client.create_topic(PRICES, 2, segment_bytes="400", cleanup_policy="compact")
        self.client.create_topic(HEIR, 2, segment_bytes="400")

    # --- the checks after each step ---

    def allow_removals(self):
        if self.program is not None:
            for model in self.models.values():
                model.allow_removals(self.defaults, self.now_ms, is_store=self.kind == STORE)

    def place_of(self, key):
        places = [path for disk in self.disks if (path := disk / f"{key[0]}-{key[1]}").is_dir()]
        assert len(places) == 1, f"{key} lies in {places}"
        return places[0]

    def check(self):
        if self.program is not None:
            self.program.call("pass_time", 0)  # It also collects the warnings.
        with no_warnings():
            for key, model in self.models.items():
                model.check(key, committed_records(self.place_of(key)))
            assert_intact(*[disk for disk in self.disks if disk.exists()])
        self.check_reader_of_first_disk()

    def check_reader_of_first_disk(self):
        logging.root.addHandler(warnings := Warnings())
        try:
            with kstore.LogStore.open(self.disks[0], readonly=True) as store:
                assert store.topics
        finally:
            logging.root.removeHandler(warnings)
        named = set(re.findall(r"\b([a-z]+)-(\d)\b", " ".join(warnings.take()).partition(" lacks ")[2]))
        elsewhere = {(key[0], str(key[1])) for key in PARTITIONS if self.place_of(key).parent != self.disks[0]}
        assert named == elsewhere, "a read-only store does not name the partitions on the other disk"

    # --- the steps of all owners ---

    def draw_records(self):
        values = [
            self.random.randbytes(self.random.choice([0, 20, 60])) or None for _ in range(self.random.randint(1, 3))
        ]
        return b"%d" % self.random.randrange(3), values

    def draw_partition(self):
        """Most steps use few partitions, so that they meet each other's results."""
        return self.random.choices(PARTITIONS, [6, 1, 4, 1, 2, 1])[0]

    def pass_time(self):
        self.now_ms += (milliseconds := self.random.choice([400_000, 2 * DAY_MS, 8 * DAY_MS]))
        self.call("pass_time", milliseconds)

    def close(self):
        self.call("close")
        self.kill()

    def kill(self):
        self.allow_removals()
        if self.client is not None:
            self.client.close()
        self.program.kill()
        self.program = self.client = None

    # --- the steps of the library ---

    def on_log(self, key, method, *arguments):
        """None for a partition on the other disk."""
        is_elsewhere = self.place_of(key).parent != self.disks[0]
        result = self.call("on_log", key, method, *arguments)
        assert (result == OFFLINE) == is_elsewhere
        return None if is_elsewhere else result

    def append(self):
        key = self.draw_partition()
        for _ in range(self.random.choice([1, 6])):
            records = self.draw_records()
            if (offset := self.on_log(key, "append", *records)) is not None:
                self.models[key].add(offset, *records, self.now_ms)

    def compact(self):
        self.on_log((PRICES, self.random.randrange(2)), "compact")

    def truncate(self):
        key = self.draw_partition()
        if (result := self.on_log(key, "truncate", self.random.random())) is None:
            return
        model, (offset, end_offset) = self.models[key], result
        if end_offset == REFUSED:
            assert model.is_in_transaction(offset) or model.topic == HEIR, "the truncation is refused without a reason"
        elif end_offset == OFFLINE:
            assert len(self.disks) > 1
        else:
            model.truncate(end_offset)

    # --- the steps of clients ---

    def produce(self):
        key = self.draw_partition()
        for _ in range(self.random.choice([1, 6])):
            record_key, values = self.draw_records()
            data = batch(*values, key=record_key, timestamp=self.now_ms)
            response = self.client.produce(key[0], data, partition=key[1])
            assert response.error_code == 0
            self.models[key].add(response.base_offset, record_key, values, self.now_ms)

    def transact(self):
        """One or two transactions whose records alternate."""
        key = self.draw_partition()
        every = [clients.Transaction(self.client, name, key) for name in ("first", "second")]
        written = {each: [] for each in every[: self.random.choice([1, 2])]}
        for transaction in list(written) * self.random.choice([1, 2]):
            record_key, values = self.draw_records()
            offset = transaction.write(record_key, *values, timestamp=self.now_ms)
            written[transaction].append((offset, record_key, values))
        for transaction, batches in written.items():
            marker_offset = transaction.end(commits=(commits := self.random.random() < 0.7))
            self.models[key].transactions.append(offsets := range(batches[0][0], marker_offset + 1))
            self.story.append(f"    {key} {offsets} commits={commits}")
            for each in batches * commits:
                self.models[key].add(*each, self.now_ms)

    def consume(self):
        for key, model in self.models.items():
            offset = clients.committed(self.client, GROUP, key)
            assert offset <= model.position, f"the group skips {key} from {model.position} on"
            model.position = clients.end_offset(self.client, key)
            clients.commit(self.client, GROUP, key, model.position)

    def share(self):
        model = self.models[LEDGER, 0]
        topic_id = parse_partition_metadata((self.place_of((LEDGER, 0)) / "partition.metadata").read_bytes())
        queue = Queue(self.port, LEDGER, topic_id=topic_id)
        member = queue.member()

        def has_all():
            acquired = member.fetch(max_wait_ms=20)
            if not isinstance(acquired, list):  # The partition has a new epoch, or the state is being loaded.
                member.epoch = 0
            elif acquired:
                assert member.acknowledge(*((first, last, ACCEPT) for first, last, _ in acquired)) == "NONE"
                model.delivered.update(offset for first, last, _ in acquired for offset in range(first, last + 1))
            return model.delivered >= model.records.keys()

        try:
            wait(has_all, "the records that the share group skips")
        finally:
            queue.close()

    def set_default(self):
        name = self.random.choice(list(DEFAULTS))
        self.defaults[name] = value = self.random.choice(DEFAULTS[name])
        self.story[-1] += f" {name}={value}"
        assert configure(self.client, "", {name: value}, resource_type=clients.BROKER_RESOURCE) == "NONE"

    def move(self):
        key, disk = self.draw_partition(), self.random.choice(self.disks)
        self.story[-1] += f" {key} to {disk.name}"
        clients.move(self.client, key, disk)
        self.client.create_topic(f"__after-{len(self.story)}")  # Changes of the metadata are written in order.

    # --- the steps while no program runs ---

    def start(self):
        self.open(self.random.choice([STORE, STORE, BROKER, SERVER, SERVER]))

    def open(self, kind):
        self.kind, self.program = kind, Program(self.on_warnings, Owner)
        self.port = self.call("open", kind, list(map(str, self.disks)), self.now_ms)
        self.client = self.port and Client(self.port)

    def restore(self):
        """A backup joins the disks in one directory."""
        disks = [disk for disk in self.disks if disk.exists()]
        if not any(list(disk.glob("*/*.swap")) for disk in disks):  # docs/broker/backup.md
            kstore.backup(disks, backup := self.root / "backup")
            for disk in disks:
                shutil.rmtree(disk)
            shutil.copytree(backup, self.disks[0])
            shutil.rmtree(backup)


def committed_records(path):
    """Background work may delete records during the read."""
    with kstore.Log.open(path, readonly=True) as log:
        while True:
            with suppress(kstore.OffsetOutOfRangeError):
                return {each.offset: (each.key, each.value) for each in log.read(isolation="read_committed")}
