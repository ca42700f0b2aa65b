"""Moves replicas between the log directories of one broker (KIP-113). All functions raise CommandError."""

import time
from collections.abc import Collection, Iterator, Mapping, Sequence
from typing import NamedTuple

from kstore.cli.clients.pool import RETRY_S, Pool
from kstore.cli.clients.refusals import reason
from kstore.cli.clients.survey import Survey
from kstore.cli.inspection.disks import Disks, read_disks
from kstore.cli.moves.plan_file import Entry
from kstore.cli.terminal.errors import CommandError
from kstore.cli.terminal.places import Key
from kstore.errors.names import error_codes
from kstore.model import JsonObject
from kstore.protocol.messages.alter_replica_log_dirs import AlterReplicaLogDirsRequest as Request

VERSIONS = range(1, 3)
# A broker learns of its new replica shortly after the reassignment has begun.
NO_REPLICA_YET = error_codes("REPLICA_NOT_AVAILABLE", "NOT_LEADER_OR_FOLLOWER", "UNKNOWN_TOPIC_OR_PARTITION")


class DirectoryMove(NamedTuple):
    """`source` is None if the broker has no such replica yet."""

    key: Key
    broker: int
    source: str | None
    target: str

    def row(self) -> JsonObject:
        replica = {"topic": self.key[0], "partition": self.key[1], "broker": self.broker}
        return replica | {"log_dir": self.source, "new_log_dir": self.target}


def plan_moves(disks: Mapping[int, Disks], entries: Mapping[Key, Entry]) -> Iterator[DirectoryMove]:
    """The replicas that are in another directory than `entries` name, or on their way to another one."""
    for key, entry in sorted(entries.items()):
        for broker, path in entry.log_dirs.items():
            where = f"{entry.where}.log_dirs: broker {broker}"
            if (own := disks.get(broker)) is None:
                raise CommandError(f"{where} is not live, or this client lacks the permission Describe on the cluster")
            if path not in own.paths:
                raise CommandError(f"{where} has no log directory {path}; it has {', '.join(own.paths)}")
            if own.current_paths.get(key) != path or key in own.future_paths:
                yield DirectoryMove(key, broker, own.current_paths.get(key), path)


def running_moves(disks: Mapping[int, Disks], keys: Collection[Key] | None) -> list[DirectoryMove]:
    return sorted(
        DirectoryMove(key, broker, own.current_paths.get(key), path)
        for broker, own in disks.items()
        for key, path in own.future_paths.items()
        if keys is None or key in keys
    )


def unfinished_moves(pool: Pool, moves: Sequence[DirectoryMove]) -> list[DirectoryMove]:
    """Leaves out the topics that were deleted."""
    if not moves:
        return []
    survey = Survey(pool)
    paths = {broker: own.current_paths for broker, own in read_disks(survey).items()}
    existing = [each for each in moves if each.key in survey.partitions]
    return [each for each in existing if paths.get(each.broker, {}).get(each.key) != each.target]


def start_moves(pool: Pool, moves: Sequence[DirectoryMove]) -> None:
    for started, move in enumerate(moves):
        deadline = time.monotonic() + pool.timeout
        while (code := _ask(pool, move)) in NO_REPLICA_YET and time.monotonic() < deadline:
            time.sleep(RETRY_S)
        if code and move.key in Survey(pool).partitions:
            raise CommandError(
                f"{move.key[0]}-{move.key[1]} cannot move to {move.target} of broker {move.broker}:"
                f" {reason(code, None)}; {started} of {len(moves)} moves between directories were started"
            )


def cancel_moves(pool: Pool, moves: Sequence[DirectoryMove]) -> None:
    """A request for the present directory deletes the unfinished copy."""
    start_moves(pool, [each._replace(target=each.source) for each in moves if each.source is not None])


def _ask(pool: Pool, move: DirectoryMove) -> int:
    topic = Request.AlterReplicaLogDirTopic(name=move.key[0], partitions=[move.key[1]])
    request = Request(dirs=[Request.AlterReplicaLogDir(path=move.target, topics=[topic])])
    return pool.ask(pool.known[move.broker], request, VERSIONS).results[0].partitions[0].error_code
