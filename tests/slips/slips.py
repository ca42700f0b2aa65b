"""The slips of an operator with the files of a stopped broker. `make chaos` uses them too."""

import os
import shutil
from collections.abc import Callable
from pathlib import Path

# A slip gets the directory of a partition with records.
Slip = Callable[[Path], None]


def segments(partition: Path) -> list[Path]:
    return [each for each in sorted(partition.glob("*.log")) if each.stat().st_size]


def remove_all(paths: list[Path]) -> None:
    for path in paths:
        shutil.rmtree(path) if path.is_dir() else path.unlink()


def empty_directory(partition: Path) -> None:
    """`rm -r *` leaves the files whose names begin with a dot."""
    remove_all([each for each in partition.parent.iterdir() if not each.name.startswith(".")])


def remove_partition_and_checkpoints(partition: Path) -> None:
    remove_all([partition, *partition.parent.glob("*-checkpoint")])


def remove_middle_segment(partition: Path) -> None:
    found = segments(partition)
    found[len(found) // 2].unlink()


def cut_last_segment(partition: Path) -> None:
    last = segments(partition)[-1]
    os.truncate(last, last.stat().st_size // 2 + 1)


def damage_last_batch(partition: Path) -> None:
    last = segments(partition)[-1]
    content = last.read_bytes()
    last.write_bytes(content[:-1] + bytes([content[-1] ^ 1]))


def remove(pattern: str) -> Slip:
    return lambda partition: remove_all(list(partition.glob(pattern)))


def overwrite(name: str) -> Slip:
    def slip(partition: Path) -> None:
        (partition / name).write_bytes(bytes((partition / name).stat().st_size))

    return slip


# The replica has lost records afterwards.
LOSSES: dict[str, Slip] = {
    "directory emptied": empty_directory,
    "directory replaced by an empty one": lambda partition: remove_all(list(partition.parent.iterdir())),
    "partition removed": shutil.rmtree,
    "partition and checkpoints removed": remove_partition_and_checkpoints,
    "partition emptied": remove("*"),
    "first segment removed": lambda partition: segments(partition)[0].unlink(),
    "first segment removed with its indexes": lambda partition: remove(f"{segments(partition)[0].stem}.*")(partition),
    "middle segment removed": remove_middle_segment,
    "last segment removed": lambda partition: segments(partition)[-1].unlink(),
    "last segment removed with its indexes": lambda partition: remove(f"{segments(partition)[-1].stem}.*")(partition),
    "last segment cut": cut_last_segment,
    "last segment emptied": lambda partition: os.truncate(segments(partition)[-1], 0),
}
# The replica has all records afterwards, and can prove it.
HARMLESS: dict[str, Slip] = {
    "indexes removed": remove("*index"),
    "producer snapshots removed": remove("*.snapshot"),
    "leader epochs removed": remove("leader-epoch-checkpoint"),
    "leader epochs damaged": overwrite("leader-epoch-checkpoint"),
    "checkpoints removed": lambda partition: remove("*-checkpoint")(partition.parent),
}
# The replica has all records afterwards, but need not be trusted.
DOUBTFUL: dict[str, Slip] = {
    "topic id removed": remove("partition.metadata"),
    "meta.properties removed": lambda partition: remove("meta.properties")(partition.parent),
    "hidden files removed": lambda partition: remove(".k*")(partition.parent),
}
SLIPS = LOSSES | HARMLESS | DOUBTFUL
