"""The free space and the reserves of the simulated disks. A full disk takes records only during a loan."""

from collections import Counter
from collections.abc import Iterator
from contextlib import contextmanager
from unittest.mock import patch

from kstore.log.storage.disk_space import MOST_OF_RESERVE, RESERVE_BYTES, DiskSpace
from tests.sim.disk import Disks


@contextmanager
def simulated_reserves(disks: Disks) -> Iterator[None]:
    """Replaces the methods of DiskSpace that look at the real file system."""
    spent = Counter[str]()

    def measure(space: DiskSpace, _reserve_bytes: int) -> bool:
        space.was_refused, space._wanted = False, RESERVE_BYTES
        if not (is_full := disks.is_full(space._path)):
            spent[space._path] = 0
        return is_full

    def confirm_margin(space: DiskSpace) -> bool:
        space.was_refused |= disks.is_full(space._path)
        return not space.is_short

    def reserved(space: DiskSpace) -> int:
        return disks.reserve_bytes - spent[space._path]

    @contextmanager
    def loan(space: DiskSpace, size: int = MOST_OF_RESERVE) -> Iterator[None]:
        if size == 0 or not space.is_short or space._path in disks.lent:
            yield
            return
        lent = disks.lent[space._path] = reserved(space) if size == MOST_OF_RESERVE else min(size, reserved(space))
        try:
            yield
        finally:
            spent[space._path] += lent - disks.lent.pop(space._path)

    with patch.multiple(DiskSpace, measure=measure, confirm_margin=confirm_margin, _reserved=reserved, loan=loan):
        yield
