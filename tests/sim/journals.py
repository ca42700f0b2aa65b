"""Runs the brokers' real journals in a simulation. Only their thread and the syncs of their files are replaced.

The write and the sync of a round are two steps of a simulated thread, so a power cut can come before, between or after
them. `Disks` keeps the synced content of each file, and mixes it with the later content, sector by sector.
"""

import errno
import os
import random
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from types import SimpleNamespace
from unittest.mock import patch

from kstore._native.log.journal import Round
from kstore._native.system import calls
from kstore.log.journal import journal_file
from kstore.log.storage.disk_space import KIB, MIB
from kstore.server.waiting import journal_keeper
from kstore.server.waiting.round_writer import RoundWriter
from tests.durable.small_rounds import small_rounds
from tests.sim.disk import Disks

# The smallest files are full after 30 rounds, and the largest ones mostly reach their age first.
FILE_SIZES = (256 * KIB, MIB, MIB, 4 * MIB)
# With an even seed, a log with one of these sizes is large enough for a round of syncs.
LARGE_LOG_SIZES = (100, 160, 300)
LARGE_DISK = SimpleNamespace(total=1 << 40, available=1 << 40)


def path_of(descriptor: int) -> str:
    return os.readlink(f"/proc/self/fd/{descriptor}")


@contextmanager
def simulated_journals(disks: Disks, seed: int) -> Iterator[None]:
    def write(round: Round) -> None:
        path = path_of(round.file.handle.fd)
        if disks.has_failed(path):
            round.status = -errno.EIO
        elif disks.is_full(path) and round.position + round.written_size > os.fstat(round.file.handle.fd).st_size:
            round.status = -errno.ENOSPC
        round.write()

    def sync(round: Round) -> None:
        path = path_of(round.file.handle.fd)
        if disks.has_failed(path):
            round.status = -errno.EIO
        if round.status >= 0:
            disks.on_round_synced(path, round.position, round.written_size)
        round.sync()

    async def write_and_sync(writer: RoundWriter, round: Round) -> None:
        await writer._loop.run_in_executor(None, write, round)
        await writer._loop.run_in_executor(None, sync, round)
        writer.finish_round()

    def hand_over(writer: RoundWriter, round: Round) -> int:
        writer._loop.create_task(write_and_sync(writer, round))
        return 0

    max_file_bytes = random.Random(f"journal {seed}").choice(FILE_SIZES)
    with ExitStack() as stack:
        for patched in (
            patch.multiple(RoundWriter, start=lambda _: None, _hand_over=hand_over),
            patch.multiple(journal_file, MIN_FILE_BYTES=32 * KIB, MAX_FILE_BYTES=max_file_bytes, IN_MEMORY=()),
            patch.object(journal_keeper, "FileSystemSize", lambda _path: LARGE_DISK),
            patch.object(calls, "sync_data", lambda descriptor: disks.on_synced(path_of(descriptor))),
        ):
            stack.enter_context(patched)
        if seed % 2 == 0:
            stack.enter_context(small_rounds(random.Random(f"rounds {seed}").choice(LARGE_LOG_SIZES)))
        yield
