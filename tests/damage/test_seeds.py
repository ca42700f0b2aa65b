"""Each kind of damage on one to three replicas, running or stopped, with a kill at each step of the repair.

`make heal SEEDS=a:b` runs more seeds, and starts from each kill. Here it is one kill for each seed.
"""

import os
import random
from contextlib import nullcontext

import pytest

from kstore.cli.logs.verify import verify
from tests.damage.harm import HARMS, batches_in
from tests.damage.ward import Ward

LONG = os.environ.get("KSTORE_HEAL_SEEDS")
SEEDS = range(*map(int, LONG.split(":"))) if LONG else [*range(0, 2 * len(HARMS), 5), 153, 160]
NAMES = sorted(HARMS)
# Section 5 of the guarantees: in a compacted part these may look like the work of the cleaner.
UNSEEN_IN_GAPS = ("base offset", "low base offset", "cut", "cut_between_batches")


@pytest.mark.parametrize("seed", SEEDS)
def test_each_replica_becomes_whole(tmp_path, seed, caplog):
    rng, name = random.Random(seed), NAMES[seed % len(NAMES)]
    is_compacted, is_stopped = rng.random() < 0.35 and name not in UNSEEN_IN_GAPS, rng.random() < 0.4
    with Ward(tmp_path) as ward:
        ward.write(rng, is_compacted=is_compacted)
        for node in rng.sample(ward.all, rng.randint(1, 3)) if is_compacted else ():
            ward.compact(node)
        expected = ward.content(ward.leader)
        ward.scrub()
        assert [node.context.damage.found for node in ward.all] == [0, 0, 0]
        # A compacted log needs one replica without damage.
        struck = rng.sample(ward.all, rng.randint(1, 3 - is_compacted))
        print(f"{name} on {[node.id for node in struck]}, {is_compacted=} {is_stopped=}")
        with ward.nodes.all_stopped() if is_stopped else nullcontext():
            harm_other_places(ward, struck, name, rng)
        with ward.kill_images(struck[0]) as images:
            ward.scrub()
            ward.wait_until_whole(expected)
        for image in images if LONG else rng.sample(images, min(len(images), 1)):
            ward.start_from(struck[0], image)
            ward.scrub(struck[0])
            ward.wait_until_whole(expected)
        for node in ward.all:  # Zeros in an active segment's index look like unused space until it is sealed.
            node.host.do(lambda node=node: ward.log(node).roll(now_ms=node.context.clock.now_ms()))
        ward.scrub()
        ward.wait_until_whole(expected)
        for node in ward.all:
            node.stop()
        assert not sum(verify([node.path], as_json=False, quiet=True).damage for node in ward.all)
    assert not [record for record in caplog.records if record.exc_info]


def harm_other_places(ward, struck, name, rng):
    """No offset is damaged on all three replicas."""
    while True:
        segments = [rng.choice(ward.segments(node)) for node in struck]
        offsets = [{each.base_offset for each in batches_in(segment)} for segment in segments]
        if len(struck) < 3 or not set.intersection(*offsets):
            break
    for segment in segments:
        print(segment)
        HARMS[name](segment, rng)
