from random import Random

import pytest

from kstore.remote import time_hints
from kstore.remote.manifest import Manifest, decode_manifest
from kstore.remote.objects import BatchId
from kstore.remote.recovery import restored
from kstore.remote.rows import Row
from kstore.remote.time_hints import MAX_HINTS, Hint, ranges_up_to


def extended(manifest, count, hints):
    return manifest.with_rows([Row(manifest.end_offset, manifest.end_offset + count, 1)], (), BatchId(), b"", hints)


@pytest.mark.parametrize("seed", range(5))
def test_no_record_is_skipped_after_merges_cuts_and_uploads_without_hints(seed, monkeypatch):
    monkeypatch.setattr(time_hints, "MAX_HINTS", 6)
    random, manifest, times = Random(seed), Manifest("t"), []
    for _ in range(200):
        first, new = len(times), [len(times) - random.choice((0, 0, 0, 40)) for _ in range(random.randint(1, 5))]
        times += new
        manifest = extended(manifest, len(new), [Hint(first, len(times), min(new))] * (random.random() < 0.8))
        offset = random.randint(manifest.start_offset, len(times))
        if random.random() < 0.05:
            manifest, times = manifest.cut(offset), times[:offset]
        elif random.random() < 0.05:
            manifest = manifest.with_start(offset, BatchId())
        offsets = range(manifest.start_offset, len(times))
        read = set().union(*ranges_up_to(decode_manifest(manifest.encode()).hints, offsets, offset))
        assert {each for each in offsets if times[each] <= offset} <= read


def test_full_table_stays_even_and_is_restored():
    manifest = Manifest("t")
    for first in range(0, 5000, 100):
        manifest = extended(manifest, 100, [Hint(each, each + 1, each) for each in range(first, first + 100)])
    hints = restored(manifest, "u", 1).hints
    assert len(hints) == MAX_HINTS
    assert max(each.end_offset - each.first_offset for each in hints) <= 10
