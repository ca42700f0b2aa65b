"""A simulation whose brokers have a store."""

import json
import random
from collections.abc import Mapping
from unittest.mock import patch

from kstore.client.stores import reserve
from kstore.client.stores.archive_files import with_new_write_id
from kstore.cluster.zk import znodes
from kstore.log.partition.partition_log import PartitionLog
from kstore.model import INTERNAL_TOPICS, TopicPartition, uuid_from_text
from kstore.remote import objects
from kstore.remote.manifest import BatchId
from kstore.remote.names import MANIFEST, MARKS, reserve_key, store_file_key
from kstore.remote.recovery import given_up
from kstore.replica.partition import Partition
from kstore.server.remote import store_calls, uploading
from kstore.server.remote.archive import Alarm, Archive
from kstore.testing.znodes.tree import Operation
from tests.sim.clients import Producer
from tests.sim.invariants import Violation
from tests.sim.ledger import values
from tests.sim.plan import Plan
from tests.sim.tiered.archives import StoredArchive
from tests.sim.tiered.consumer import TieredConsumer
from tests.sim.tiered.deletions import Deletions
from tests.sim.tiered.faults import UNCLEAN, TieredFaults
from tests.sim.tiered.invariants import ArchiveJudge
from tests.sim.tiered.plan import BLOCK_BYTES, OBJECT_BYTES, RESERVE_BYTES, SEGMENT_BYTES
from tests.sim.tiered.settling import unfinished_work
from tests.sim.tiered.store import ADDRESS, Bucket, Fault, SimStore, Trouble
from tests.sim.tiered.threads import SimThreads
from tests.sim.world import Outcome, World, content
from tests.sim.zookeeper import SimSession

PROPERTIES = {
    "remote.log.storage.system.enable": "true",
    "rsm.config.url": ADDRESS,
    "rsm.config.delete.delay.ms": "10000",
    "remote.log.manager.task.interval.ms": "2000",
    "log.segment.bytes": str(SEGMENT_BYTES),
    "log.retention.check.interval.ms": "7000",
    "log.initial.task.delay.ms": "0",
}
IDLE_S = 5.0


class TieredWorld(World):
    consumer_type = TieredConsumer

    def __init__(self, plan: Plan, *, overrides: Mapping[str, str] | None = None) -> None:
        super().__init__(plan, overrides={**PROPERTIES, **(overrides or {})})
        self.cluster_id = ""
        self.bucket = Bucket(self, self._on_store_changed)
        self.faults = TieredFaults(self)
        self.deletions = Deletions(self)
        self.archive_judge = ArchiveJudge(self)
        self.judge.unclean_topics.add(UNCLEAN.topic)

    # --- queries ---

    @property
    def user_keys(self) -> list[TopicPartition]:
        return [key for key in self.judge.assignments if key.topic not in INTERNAL_TOPICS]

    @property
    def has_right_clocks(self) -> bool:
        return not self.plan.is_monitored and not self.faults.counts["set clock"]

    def settings_of(self, topic: str) -> Mapping[str, str]:
        node = self.zookeeper.nodes.get(path := f"{znodes.CONFIG_TOPICS}/{topic}")
        return {} if node is None else znodes.parse_config(path, node.data)

    def archive_of(self, key: TopicPartition) -> StoredArchive:
        return StoredArchive.of(self.bucket, self.cluster_id, key, uuid_from_text(self.judge.topic_ids[key.topic]))

    def leader_of(self, key: TopicPartition) -> Partition | None:
        return next((each.partition(key) for each in self.brokers if self.leads(each.name, key)), None)

    def offset_of(self, name: str, key: TopicPartition, value: bytes) -> int:
        """Also finds a record that has been released."""
        committed = values(b"".join(batch.content for batch in self.judge.history_of(*key).committed))
        local = super().offset_of(name, key, value)
        return next((offset for offset, held in committed.items() if held == value), local)

    # --- the operator ---

    def overwrite_settings(self, topic: str, settings: Mapping[str, str]) -> None:
        """Changes ZooKeeper without the brokers' check, and notifies those that run."""
        session, change = self.zookeeper.open("operator", 1), znodes.config_change_json(f"topics/{topic}")
        self.zookeeper.do(session, Operation("set", f"{znodes.CONFIG_TOPICS}/{topic}", znodes.config_json(settings)))
        self.zookeeper.do(session, Operation("create", znodes.CHANGE_PREFIX, change, sequential=True))
        self.zookeeper.expire(session)

    def _confirm_missed_switch(self, key: TopicPartition) -> None:
        """A leader waits if it has missed the switch or a deletion just before it, and no other one began the archive.

        The operator follows its alarm with `remote init --force`, and deletes the offsets that this gives up.
        """
        leader = self.leader_of(key)
        if leader is None or leader.archive is None or Alarm.WAITING not in leader.archive.alarms():
            return
        note, path = leader.log.tiered_note, f"{self.archive_of(key).folder}/{MANIFEST}"
        before, start_offset = self.archive_of(key).manifest, leader.log.log_start_offset
        if self.faults.counts["tiering on"] and note and note.deleted_offset < start_offset and not before.is_open:
            manifest = given_up(before, start_offset).with_start(start_offset, BatchId())
            self.bucket.files[path] = stored = with_new_write_id(manifest).encode()
            self._on_store_changed(path, stored)

    # --- what the judges see ---

    def _judge_log(self, name: str, log: PartitionLog) -> None:
        super()._judge_log(name, log)
        self.deletions.note_log(log)
        self.faults.on_log_changed(log)
        self.archive_judge.look(name, log)

    def _written(self, path: str, data: bytes | None, session: SimSession | None) -> None:
        super()._written(path, data, session)
        parent, _, name = path.rpartition("/")
        if path == "/cluster/id":
            self.cluster_id = json.loads(data)["id"]
            self.bucket.files[store_file_key(self.cluster_id)] = b"{}"
            self.bucket.files[reserve_key(self.cluster_id)] = bytes(RESERVE_BYTES)
        elif parent == znodes.CONFIG_TOPICS:
            self.archive_judge.on_settings(name)
        elif parent == "/admin/delete_topics" and name in self.judge.topic_ids:
            self.archive_judge.deleted_ids.add(self.judge.topic_ids[name])

    def _on_store_changed(self, path: str, stored: bytes | None) -> None:
        self.trace_only("store", path, stored is None)
        if path == reserve_key(self.cluster_id):
            return
        try:
            self.archive_judge.on_change(path, stored)
        except Violation as error:
            self.fail(str(error))

    def _on_alarm(self, key: TopicPartition, kind: Alarm, message: str) -> None:
        self.trace(f"{key}: alarm {kind.name}")
        if self.is_safe(key.topic) and not (kind is Alarm.CUT and self.archive_of(key).was_damaged):
            self.fail(f"{key} has an alarm after ordinary events: {message}")

    # --- running ---

    def run(self, *, shows_log: bool = False) -> Outcome:
        raise_alarm = Archive.raise_alarm

        def report_alarm(archive: Archive, kind: Alarm, message: str) -> None:
            self._on_alarm(archive.topic_partition, kind, message)
            raise_alarm(archive, kind, message)

        with (
            patch.multiple(store_calls, LazyThreads=SimThreads, open_store=lambda *_, **__: SimStore(self.bucket)),
            patch.object(uploading, "OBJECT_BYTES", OBJECT_BYTES),
            patch.object(reserve, "RESERVE_BYTES", RESERVE_BYTES),
            patch.object(objects, "BLOCK_BYTES", BLOCK_BYTES),
            patch.object(Archive, "raise_alarm", report_alarm),
        ):
            return super().run(shows_log=shows_log)

    def _missing(self) -> str | None:
        for key in self.user_keys:
            self._confirm_missed_switch(key)
        return super()._missing() or next(unfinished_work(self), None)

    def _compare(self) -> None:
        if self._becomes_idle() and self._wait(self._missing, "the last request to the store"):
            for key in self.user_keys:
                self._compare_tiers(key)
            if self._continues_without_store():
                super()._compare()

    def _becomes_idle(self) -> bool:
        first_seen_s: dict[int, float] = {}

        def activity() -> str | None:
            count = sum(count for key, count in self.bucket.requests.items() if f"/{MARKS}" not in key)
            is_idle = self.loop.now >= first_seen_s.setdefault(count, self.loop.now) + IDLE_S
            return None if is_idle else "idle partitions send requests to the store"

        # A leader keeps reading a manifest with a hole, which a person may fill.
        has_hole = any(self.archive_of(key).manifest.rows.holes() for key in self.user_keys)
        return has_hole or self._wait(activity, "the last record")

    def _compare_tiers(self, key: TopicPartition) -> None:
        leader, archive = self.leader_of(key), self.archive_of(key)
        for kind, message in leader.archive.alarms().items() if leader.archive else ():
            self._on_alarm(key, kind, message)
        records = values(content(leader.log, leader.log.log_start_offset))
        for row in (row for row in archive.manifest.rows if row.has_object):
            stored = values(b"".join(batch.content for batch in archive.batches_of(row)))
            for offset in range(row.first_offset, row.end_offset):
                if offset >= leader.log.log_end_offset or records.setdefault(offset, stored[offset]) != stored[offset]:
                    raise Violation(f"{key}: the archive and the leader's log differ at offset {offset}")
        if self.is_safe(key.topic):
            self.ledger.compare(key, records, max(leader.start_offset, archive.manifest.start_offset))

    def _continues_without_store(self) -> bool:
        self.bucket.faults.append(Fault(Trouble.DOWN))
        for number, key in enumerate(self.keys):
            producer = Producer(self, f"tail{number}", random.Random(number), key, acks=-1, idempotent=True, batches=4)
            self.producers.append(producer)
            producer.start()
        return self._wait(super()._missing, "the store went down")
