"""Passes each request to the shard of its group or transactional id. `coordinator.py` explains the fields."""

from kstore.errors import KafkaError
from kstore.server import java_hash


cdef class CoordinatorCore:
    cdef public object topic, _context
    cdef public dict _runners

    def partition_for(self, key):
        topic = self._context.topics.image.topics.get(self.topic.name)
        if topic is None:
            return java_hash.partition_for(key, self.topic.partition_count(self._context.config))
        return java_hash.partition_for(key, len(topic.partitions))

    def decide(self, key, pending, call):
        """Lets the shard decide with `call(shard, monotonic_ms)`. `pending` gets the response, now or later."""
        try:
            index = self.partition_for(key)
            runner = self._runners.get(index) or self.runner_at(index)
        except KafkaError as error:
            pending.complete(error)
            return
        runner.decide(call)
