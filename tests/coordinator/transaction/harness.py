"""Runs a shard of the transaction coordinator with a log in memory."""

from itertools import count

from kstore.coordinator.transaction.config import TransactionConfig
from kstore.coordinator.transaction.partition_set import PartitionSet
from kstore.coordinator.transaction.requests import InitRequest
from kstore.coordinator.transaction.shard import TransactionShard
from kstore.model import TopicPartition

PARTITIONS = PartitionSet([TopicPartition("orders", 0), TopicPartition("orders", 3)])
TIMEOUT_MS = 60_000


class Coordinator:
    """Carries out what the shard decides. `log` keeps its records, and writes succeed unless `holds` or `error`."""

    def __init__(self, version=0, **config):
        self.version = version
        self.config = TransactionConfig(**config)
        self.log = []
        self.now_ms = 1_000_000
        self.holds = False
        self.error = None
        self.held = []
        self.responses = {}
        self.markers = []
        self._ids = count(1)
        self._tickets = count()
        self.start()

    def start(self):
        """Loads a new shard from the log."""
        self.shard = TransactionShard(0, self.config, lambda: self.version)
        for offset, (key, value) in enumerate(self.log):
            self.shard.replay(key, value, offset=offset)
        self.carry_out(self.shard.finish_loading(self.now_ms))

    def carry_out(self, decision):
        self.responses |= dict(decision.responses)
        self.markers += decision.markers
        for write in decision.writes:
            self.held.append(write)
        if not self.holds:
            self.finish_writes()

    def finish_writes(self):
        while self.held:
            write = self.held.pop(0)
            if self.error is not None:
                self.carry_out(self.shard.on_append_failed(write, self.error, self.now_ms))
                continue
            self.log += write.records
            self.carry_out(self.shard.on_committed(write, base_offset=len(self.log), monotonic_ms=self.now_ms))

    def ask(self, call):
        """The response, or None if there is none yet. Raises the error of a response."""
        ticket = next(self._tickets)
        self.carry_out(call(ticket))
        result = self.responses.get(ticket)
        if isinstance(result, Exception):
            raise result
        return result

    def init(self, name="t", *, timeout_ms=TIMEOUT_MS, expected=None):
        request = InitRequest(name, timeout_ms, expected)
        return self.ask(
            lambda ticket: self.shard.init_producer_id(ticket, request, lambda: next(self._ids), self.now_ms)
        )

    def add(self, producer, partitions=PARTITIONS, name="t"):
        return self.ask(lambda ticket: self.shard.add_partitions(ticket, name, producer, partitions, self.now_ms))

    def end(self, producer, *, commit, name="t"):
        return self.ask(
            lambda ticket: self.shard.end_transaction(ticket, name, producer, commit=commit, monotonic_ms=self.now_ms)
        )

    def end_and_continue(self, producer, *, commit, name="t"):
        """Version 2: returns the producer of the next transaction."""
        return self.ask(
            lambda ticket: self.shard.end_and_continue(
                ticket, name, producer, lambda: next(self._ids), commit=commit, monotonic_ms=self.now_ms
            )
        )

    def mark_all(self):
        """Reports all markers as written, and returns them."""
        written, self.markers = self.markers, []
        for markers in written:
            self.carry_out(
                self.shard.on_marked(markers.transactional_id, markers.producer, markers.partitions, self.now_ms)
            )
        return written

    def advance(self, ms):
        self.now_ms += ms
        while (deadline_ms := self.shard.next_deadline_ms) is not None and deadline_ms <= self.now_ms:
            self.carry_out(self.shard.tick(self.now_ms))

    def state(self, name="t"):
        return self.shard.describe(name).state.value
