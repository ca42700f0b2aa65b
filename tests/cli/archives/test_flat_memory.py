"""The readers of archives need no more memory for ten times the records. The budgets are lowered to a few blocks."""

import tracemalloc

import pytest

from kstore.client.stores import background
from tests.embedded.archives.test_archives import archive_of
from tests.fix_broker import batch, fetch_request, records_in
from tests.fix_tiered import NEVER_ROLLS_BY_AGE, TIERED
from tests.judge.java import wait_until

pytestmark = pytest.mark.extended

BUDGET_BYTES, RECORD_BYTES, RECORDS_PER_SEGMENT = 9 << 20, 250_000, 8
# The partitions of each topic, and the archived records of each partition.
SHAPES = {"small": (3, 32), "long": (3, 320), "wide": (30, 32)}


def peak_bytes(read, topic):
    tracemalloc.start()
    try:
        partitions, count = SHAPES[topic]
        assert read(topic) == partitions * count
        return tracemalloc.get_traced_memory()[1]
    finally:
        tracemalloc.stop()


def test_memory_of_scan_verify_and_broker_stays_flat(tiered, kstore, monkeypatch):
    monkeypatch.setattr(background, "AHEAD_BYTES", BUDGET_BYTES)
    tiered.overrides["rsm.config.cache.bytes"] = str(BUDGET_BYTES)
    client, records = tiered.start().client, batch(bytes(RECORD_BYTES))
    settings = TIERED | NEVER_ROLLS_BY_AGE | {"segment_bytes": str(RECORDS_PER_SEGMENT * len(records))}
    for topic, (partitions, count) in SHAPES.items():
        client.create_topic(topic, partitions, **settings)
        for index in [*range(partitions)] * (count + 1):
            client.produce(topic, records, partition=index)
        tiered.settle()

    def scan(topic):
        with archive_of(tiered) as store:
            return sum(1 for _, piece in store.scan(topic)._pieces() for _ in piece)

    def verify(topic):
        return kstore("log", "verify", tiered.store.address, "--topic", topic, "--json").rows[-1]["records"]

    def consume(topic):
        partitions, count = SHAPES[topic]
        offsets = [0] * partitions

        def advance():
            wanted = {(topic, index): offset for index, offset in enumerate(offsets) if offset < count}
            for part in client.ask(fetch_request(wanted, max_wait_ms=100, min_bytes=1), 12).responses[0].partitions:
                offsets[part.partition_index] += len(list(records_in(part.records or b"")))
            return min(offsets) == count

        wait_until(advance, timeout=120, what="the replay", interval=0)
        return sum(offsets)

    for read in (scan, verify, consume):
        peaks = {topic: peak_bytes(read, topic) for topic in SHAPES}
        # A short read may never fill its budget.
        assert max(peaks.values()) < peaks["small"] + 2 * BUDGET_BYTES
