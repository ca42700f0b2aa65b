"""The bytes that moves still have to write to each log directory, and whether they fit. No I/O.

A replica that leaves a disk does not count as free space, because it stays until its own move has ended.
"""

from collections import Counter
from collections.abc import Mapping

from kstore.cli.inspection.disks import Disks
from kstore.cli.terminal.places import Key

HEADROOM_PERCENT = 5


def missing_bytes(disks: Disks, sizes: Mapping[Key, int], chosen_paths: Mapping[Key, str]) -> dict[str, int]:
    """`sizes` are the partitions that arrive, and `chosen_paths` the directories that were named for some of them.

    A broker creates any other new replica in the directory with the fewest partitions (LogManager.nextLogDirs).
    """
    counts, missing = Counter(disks.current_paths.values()), Counter[str]()
    for key in sorted(sizes, key=sizes.__getitem__, reverse=True):
        path = chosen_paths.get(key) or disks.current_paths.get(key) or min(disks.paths, key=counts.__getitem__)
        if path == disks.current_paths.get(key):
            copied = disks.replicas[key]
        else:
            copied = disks.future_sizes[key] if path == disks.future_paths.get(key) else 0
            counts[path] += 1
        missing[path] += max(0, sizes[key] - copied)
    return missing


def required_bytes(missing: int, capacity: int) -> int:
    """Includes room for new records. A small copy needs little of it, so that it may go to a nearly full disk."""
    return missing + min(missing, capacity * HEADROOM_PERCENT // 100)
