"""Mutated input for the native loops over offsets, records and batches. KSTORE_FUZZ_RUNS is the number for each."""

import struct
import tempfile
from pathlib import Path
from unittest.mock import MagicMock

import pytest

from kstore._native.checks.sound_part import sound_part
from kstore._native.log.replay import SegmentRecovery, replay_producers
from kstore._native.log.segment import SegmentCore
from kstore._native.storage.file_records import FileRecords
from kstore.coordinator.group.offset_records import offset_records
from kstore.coordinator.group.offsets import GroupOffsets
from kstore.coordinator.group.offsets_core import OffsetAndMetadata, commit_results, new_entries, offsets_to_commit
from kstore.coordinator.group.records import read_key, read_offset_value
from kstore.coordinator.group.topics import Topic, Topics
from kstore.errors import InvalidRequestError, KafkaError
from kstore.log.producers.producer_state import ProducerState
from kstore.model import TopicPartition
from kstore.protocol.messages.list_offsets import ListOffsetsRequest
from kstore.protocol.messages.offset_commit import OffsetCommitRequest, OffsetCommitResponse
from kstore.protocol.messages.offset_fetch import OffsetFetchRequest, OffsetFetchResponse
from kstore.server.coordinators.log_replay import new_last_records
from kstore.server.handlers.list_offsets import End
from kstore.server.handlers.list_offsets_core import find_ends, repeated_partitions
from kstore.server.handlers.offset_commit_core import TopicResult
from tests.fix_coordinator_log import CoordinatorLog
from tests.fix_groups import offset_record
from tests.fuzz.test_parsers import RUNS, Target, attack, batch_with_right_crc, request

TOPIC_ID = b"i" * 16


def with_right_crcs(data):
    """Mends the CRC of each batch that its length field finds."""
    mended = b""
    while len(data) >= 61 and 49 <= (length := struct.unpack_from(">i", data, 8)[0]) <= len(data) - 12:
        mended, data = mended + batch_with_right_crc(data[: 12 + length]), data[12 + length :]
    return mended + data


def logs():
    seeds = []
    for codec in range(5):
        log = CoordinatorLog()
        log.add((b"\0\1a", b"1"), (b"\0\0b", b"22"), (None, b""), compression=codec)
        log.add((b"\0\1a", b"333"), (b"\0\1b", None), producer_id=7)
        log.end(7, commit=codec % 2 == 0)
        log.add(offset_record("g", "t", 0, OffsetAndMetadata(1, 2, "m", 3, topic_id=TOPIC_ID)), producer_id=7)
        log.add((b"\0\1a", None), (b"", None))
        seeds.append(log.content)
    return seeds


def last_records(_path):
    def parse(data):
        data, last = with_right_crcs(data), new_last_records()
        size, _ = sound_part(data, 0, 6)
        assert 0 <= size <= sound_part(data, 0)[0] <= len(data)
        last.take(data, 0, 100)
        assert all(len(each.value or b"") < 1 << 24 and each.previous != () for each in filter(None, last.drain()))

    return Target(logs(), parse, (KafkaError,))


class IndexlessSegment(SegmentCore):
    def __init__(self, records):
        self.records, self.index_aborted_txn = records, lambda _: None
        self._last_possible_offset = self.index_interval_bytes = 2**62


def recovery(path):
    file = path / "0.log"

    def parse(data):
        file.write_bytes(with_right_crcs(data))
        records = FileRecords(str(file), writable=False)
        try:
            segment = IndexlessSegment(records)
            state, other = (ProducerState(TopicPartition("t", 0), MagicMock()) for _ in range(2))
            recovered = SegmentRecovery(segment, state, 0, 0, 1)
            recovered.add_ordinary(iter(records.check(chunk_size=len(data) % 200 + 61)), 2**31, 0)
            # Markers come from other places in the two kinds of scans.
            replay_producers(other, segment, records.batch_headers(0, recovered.position), 0, 2**62, now_ms=1)
            for header in records.batch_headers(0, recovered.position):
                entry = (header.max_timestamp, header.last_offset)
                records.search_for_timestamp(header.max_timestamp, header.position, entry=entry)
            assert (list(state.ongoing), list(state.unreplicated)) == (list(other.ongoing), list(other.unreplicated))
        finally:
            records.close()

    return Target(logs(), parse, (KafkaError,))


def commits(_path):
    def parse(data):
        asked, offsets = OffsetCommitRequest.decode(data, 0, len(data), 8), GroupOffsets()
        existing, results = range(-(2**30), 2**30), []
        for topic in asked.topics:
            wanted = offsets_to_commit(topic.name, TOPIC_ID, topic.partitions, existing)
            entries, codes = new_entries(wanted, 1, -1, 9)
            for (key, value), (*place, offset) in zip(offset_records(asked.group_id, entries), entries, strict=True):
                assert (read_key(key), read_offset_value(value, -1)) == ((asked.group_id, *place), offset)
            offsets.put_written(entries, 5, None)
            partitions = commit_results(topic.partitions, existing, iter(codes), 3)
            results.append(TopicResult(topic.name, TOPIC_ID, partitions))
        OffsetCommitResponse(topics=results).encode(8)
        topics = Topics({"t": Topic(TOPIC_ID, 1)})
        found = offsets.fetch(offsets.valid(topics).items(), topics, ())
        assert sum(len(each.partitions) for each in found) == len(offsets)
        assert found == offsets.fetch_all(topics, ())
        OffsetFetchResponse(topics=found).encode(7)

    return Target(request(OffsetCommitRequest.api_key, 8).seeds, parse, (InvalidRequestError,))


def fetches(_path):
    def parse(data):
        asked = OffsetFetchRequest.decode(data, 0, len(data), 7).topics or []
        wanted = [(topic.name, topic.partition_indexes) for topic in asked * 2]
        found = GroupOffsets().fetch(wanted, Topics({}), {("", 0)})
        named = {(name, index) for name, indexes in wanted for index in indexes}
        assert sorted((name, each.partition_index) for name, offsets in found for each in offsets) == sorted(named)
        kind = OffsetFetchResponse.OffsetFetchResponseTopic
        OffsetFetchResponse(topics=OffsetFetchResponse.encoded(kind, found, 7)).encode(7)
        shared, version = GroupOffsets().fetch(wanted, Topics({}), ()), 5 + len(data) % 3
        plain = [each._replace(partitions=list(each.partitions)) for each in shared]
        assert OffsetFetchResponse(topics=shared).encode(version) == OffsetFetchResponse(topics=plain).encode(version)

    return Target(request(OffsetFetchRequest.api_key, 7).seeds, parse, (InvalidRequestError,))


def list_offsets(_path):
    def parse(data):
        topics = ListOffsetsRequest.decode(data, 0, len(data), 7).topics
        named = {(topic.name, each.partition_index) for topic in topics for each in topic.partitions}
        assert repeated_partitions(topics * 2) == named
        for topic in topics:
            assert find_ends({}, topic.partitions, 0, True, End)[1] == list(range(len(topic.partitions)))

    return Target(request(ListOffsetsRequest.api_key, 7).seeds, parse, (InvalidRequestError,))


@pytest.mark.timeout(3600)
@pytest.mark.parametrize("target", [last_records, recovery, commits, fetches, list_offsets])
def test_mutated_input_is_refused_or_read(target):
    with tempfile.TemporaryDirectory(prefix="kstore-fuzz-", dir="/dev/shm") as path:
        assert attack(target(Path(path)), target.__name__, RUNS) > 0
