"""Each kind of damage on one to three replicas, running or stopped, with a kill at each step of the repair.

`make heal SEEDS=a:b` runs more seeds, and starts from each kill. Here it is one kill for each seed.
"""

import os
import random
from contextlib import nullcontext

import pytest

from kstore.cli.commands.log.verify import verify
from tests.damage.cluster import Cluster
from tests.damage.harm import HARMS, batches_in
from tests.marks import first_cases

LONG = os.environ.get("KSTORE_HEAL_SEEDS")
SEEDS = range(*map(int, LONG.split(":"))) if LONG else [*range(0, 2 * len(HARMS), 5), 153, 160]
NAMES = sorted(HARMS)
# Section 5 of the guarantees: in a compacted part these may look like the work of the cleaner.
UNSEEN_IN_GAPS = ("base offset", "low base offset", "cut", "cut_between_batches")


@pytest.mark.parametrize("seed", first_cases(5, SEEDS))
def test_each_replica_becomes_whole(tmp_path, seed, caplog):
    rng, name = random.Random(seed), NAMES[seed % len(NAMES)]
    is_compacted, is_stopped = rng.random() < 0.35 and name not in UNSEEN_IN_GAPS, rng.random() < 0.4
    with Cluster(tmp_path) as cluster:
        cluster.write(rng, is_compacted=is_compacted)
        for node in rng.sample(cluster.all, rng.randint(1, 3)) if is_compacted else ():
            cluster.compact(node)
        expected = cluster.content(cluster.leader)
        cluster.scrub()
        assert [node.context.damage.found for node in cluster.all] == [0, 0, 0]
        # A compacted log needs one replica without damage.
        struck = rng.sample(cluster.all, rng.randint(1, 3 - is_compacted))
        print(f"{name} on {[node.id for node in struck]}, {is_compacted=} {is_stopped=}")
        with cluster.nodes.all_stopped() if is_stopped else nullcontext():
            harm_other_places(cluster, struck, name, rng)
        with cluster.kill_images(struck[0]) as images:
            cluster.scrub()
            cluster.wait_until_whole(expected)
        for image in images if LONG else rng.sample(images, min(len(images), 1)):
            cluster.start_from(struck[0], image)
            cluster.scrub(struck[0])
            cluster.wait_until_whole(expected)
        for node in cluster.all:  # Zeros in an active segment's index look like unused space until it is sealed.
            node.host.call_locked(lambda node=node: cluster.log(node).roll(now_ms=node.context.clock.now_ms()))
        cluster.scrub()
        cluster.wait_until_whole(expected)
        for node in cluster.all:
            node.stop()
        assert not sum(verify([node.path], as_json=False, quiet=True).damage for node in cluster.all)
    assert not [record for record in caplog.records if record.exc_info]


def harm_other_places(cluster, struck, name, rng):
    """No offset is damaged on all three replicas."""
    while True:
        segments = [rng.choice(cluster.segments(node)) for node in struck]
        offsets = [{each.base_offset for each in batches_in(segment)} for segment in segments]
        if len(struck) < 3 or not set.intersection(*offsets):
            break
    for segment in segments:
        print(segment)
        HARMS[name](segment, rng)
