"""What a broker downloads for its consumers, and for its own work on manifests."""

import pytest

from kstore.client.stores import archive_files
from kstore.server.remote import cache, claiming, store_calls
from tests.fix_broker import batch, fetch_request, records_in
from tests.judge.java import wait_until

PARTITIONS, ARCHIVED = 12, 8


@pytest.fixture
def wide(tiered, monkeypatch):
    """Each partition has two blocks, and the cache holds eight. No protection lasts until a consumer's next fetch."""
    protect = cache.Cache.protect
    monkeypatch.setattr(cache.Cache, "protect", lambda self, entry, seconds=0: protect(self, entry, seconds))
    tiered.overrides["rsm.config.cache.bytes"] = str(9 << 20)
    tiered.create(PARTITIONS, segment_bytes="2100000")
    for index in [*range(PARTITIONS)] * (ARCHIVED + 1):
        tiered.client.produce("t", batch(bytes(250_000)), partition=index)
    return tiered.settle()


def advance(client, offsets, **limits):
    """Makes one fetch. True at the end of the archives."""
    wanted = {("t", index): offset for index, offset in offsets.items() if offset < ARCHIVED}
    for part in client.ask(fetch_request(wanted, max_wait_ms=100, min_bytes=1, **limits), 12).responses[0].partitions:
        offsets[part.partition_index] += len(list(records_in(part.records or b"")))
    return min(offsets.values()) == ARCHIVED


@pytest.mark.parametrize("limit", ["max_bytes", "partition_max_bytes"])
def test_slow_consumer_of_many_partitions_causes_one_download_of_each_block(wide, limit):
    offsets, traffic = dict.fromkeys(range(PARTITIONS), 0), wide.broker.app.context.tiering.shared.traffic
    wait_until(lambda: advance(wide.client, offsets, **{limit: 300_000}), timeout=60, what="the replay", interval=0)
    assert traffic.downloaded_bytes == traffic.uploaded_bytes


def test_blocks_of_paused_partitions_and_of_other_consumers_hold_nobody_up(wide):
    clients = [wide.broker.connect() for _ in range(3)]
    for number, client in [*enumerate(clients)] * 3:
        advance(client, dict.fromkeys(range(3 * number, 3 * number + 3), 0), max_bytes=1)
    offsets = {10: 0, 11: 0}
    wait_until(lambda: advance(clients[0], offsets), timeout=30, what="the replay", interval=0)


def test_small_objects_are_downloaded_side_by_side_and_once(tiered):
    store, first = tiered.create().fill(53).settle().store, tiered.objects[0].name
    store.calls.clear()
    store.holds = lambda method, key: method == "read_parts" and first not in key
    tiered.fetch(0)
    wait_until(lambda: store.calls["held"] >= 5, timeout=30, what="several downloads")
    store.resume.set()
    assert tiered.read() == list(range(53))
    assert store.calls["read_parts"] <= 10


def test_leader_downloads_even_a_large_manifest_only_for_its_claim(tiered, monkeypatch):
    tiered.create().fill(6).settle().broker.stop()
    downloads, decode = [], archive_files.decode_manifest
    monkeypatch.setattr(archive_files, "decode_manifest", lambda content: downloads.append(1) or decode(content))
    monkeypatch.setattr(claiming, "SMALLEST_TURN_BYTES", 100)
    assert tiered.start().settle().fill(10).settle().local_start == 15
    assert len(downloads) == 1


def test_many_partitions_are_claimed_at_a_time(tiered):
    tiered.create(30).settle().store.holds = lambda method, key: method == "swap"
    tiered.start()
    wait_until(lambda: tiered.store.calls["held"] >= 25, timeout=30, what="the claims")


def test_upload_that_hangs_is_reported(tiered, monkeypatch, caplog):
    tiered.create().settle().store.holds = lambda method, key: method == "write"
    monkeypatch.setattr(store_calls, "UPLOAD_FACTOR", 0)
    tiered.fill(6)
    wait_until(lambda: "has not responded" in caplog.text, timeout=30, what="the warning")
