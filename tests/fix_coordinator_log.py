"""The log of a coordinator in memory: batches as the broker writes them, loaded as the broker loads them."""

from kstore._native.batches.builder import BatchBuilder
from kstore.coordinator.writes import Marker, ProducerEpoch
from kstore.server.coordinators.log_replay import new_last_records, replay
from kstore.server.coordinators.markers import marker_batch


class CoordinatorLog:
    def __init__(self):
        self.content, self.end_offset = b"", 0
        self.errors = []  # of the last load

    def append(self, write):
        if write.marker is not None:
            return self.end(write.marker.producer.id, commit=write.marker.is_commit)
        return self.add(*write.records, producer_id=write.producer.id if write.producer else None)

    def add(self, *records, producer_id=None, compression=0):
        options = {} if producer_id is None else {"producer_id": producer_id, "producer_epoch": 0, "base_sequence": 0}
        builder = BatchBuilder(compression=compression, is_transactional=producer_id is not None, **options)
        for key, value in records:
            builder.append(0, key, value)
        return self._add_batch(builder.build(), max(1, len(records)))

    def end(self, producer_id, *, commit):
        return self._add_batch(marker_batch(Marker(ProducerEpoch(producer_id, 0), 0, commit), 0), 1)

    def kept(self):
        last = new_last_records()
        assert last.take(self.content, 0, 10**9) == len(self.content)
        return list(filter(None, last.drain()))

    def load_into(self, shard):
        self.errors = [error for record in self.kept() if (error := replay(shard, record))]
        return shard

    def _add_batch(self, batch, count):
        base_offset = self.end_offset
        self.content += base_offset.to_bytes(8) + bytes(batch[8:])
        self.end_offset += count
        return base_offset
