"""Cold pages and congested disks by chance, in place of the real page cache and the writeback's thread."""

import random
from collections.abc import Iterator
from contextlib import contextmanager
from unittest.mock import patch

from kstore.log.storage import back_pressure
from kstore.log.storage.writeback import Writeback
from tests.sim.disk import SimRecords

# Lower seeds have neither, so that the stories of their tests stay the same.
FIRST_SEED = 100_000


@contextmanager
def slow_disks(seed: int) -> Iterator[None]:
    chance = random.Random(f"slow disk {seed}")
    cold, congested = (chance.choice([0, 0.3, 1]), chance.choice([0, 0.5])) if seed >= FIRST_SEED else (0, 0)
    create = Writeback.__init__

    def create_congested(writeback: Writeback, *arguments) -> None:
        create(writeback, *arguments)
        writeback.close()
        writeback.is_congested = chance.random() < congested

    def release(writeback: Writeback) -> list[back_pressure.Resume]:
        return writeback.writers.release(written=chance.randrange(1000), room=1000)

    with (
        patch.multiple(Writeback, __init__=create_congested, release_writers=release),
        patch.object(back_pressure, "FREE_DEBT_BYTES", 1000),
        patch.object(SimRecords, "is_end_cached", lambda _: chance.random() >= cold),
    ):
        yield
