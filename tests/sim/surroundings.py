"""Replaces the system during a simulation: random numbers, time, threads, ZooKeeper, sockets and disks."""

import asyncio
import gc
import logging
import os
import random
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from typing import Any
from unittest.mock import patch

import kstore.cluster.zk.session
import kstore.log.storage.directory
import kstore.server.app
import kstore.server.hangs.watchdog
from kstore._native.log.log import set_change_hook
from kstore.cluster import host_names
from kstore.log.dirs.dir_lock import DirLock
from kstore.log.partition.log_state import LogState
from kstore.log.partition.partition_log import PartitionLog
from kstore.log.storage.directory import DiskDirectory
from kstore.replica.partition import Partition
from kstore.server.waiting.disk_threads import DiskThreads, ThreadWork
from tests.sim import disk, kazoo_client, listeners
from tests.sim.broker import Complaints
from tests.sim.journals import simulated_journals
from tests.sim.loop import SimLoop
from tests.sim.reserves import simulated_reserves
from tests.sim.slow_disk import slow_disks
from tests.sim.watchdog import SimWatchdogThread

TMPFS = "/dev/shm"


def room() -> str:
    """The directory in which this process keeps the files of its simulations."""
    base = TMPFS if os.path.isdir(TMPFS) else os.environ.get("TMPDIR", "/tmp")
    return os.path.join(base, f"kstore-sim-{os.getuid()}-{os.getpid()}")


def hand_over(threads: DiskThreads, work: ThreadWork, is_background: bool) -> None:
    """Runs the work of a disk thread in the simulated loop, with its delays."""

    def on_done(ended: asyncio.Future[object]) -> None:
        threads._on_done(work, is_background, asyncio.CancelledError() if ended.cancelled() else ended.exception())

    threads._loop.run_in_executor(None, work.run).add_done_callback(on_done)


def touching(loop: SimLoop, method: Callable[..., Any], log_of: Callable[[Any], Any]) -> Callable[..., Any]:
    """Wraps a method so that each call marks its log for the next check."""

    def touched(self: Any, *arguments: Any, **options: Any) -> Any:
        loop.touched[log_of(self)] = None
        return method(self, *arguments, **options)

    return touched


@contextmanager
def simulated(
    loop: SimLoop,
    seed: int,
    *,
    wiring: kazoo_client.Wiring,
    disks: disk.Disks,
    complain: Callable[[str, BaseException], None],
    shows_log: bool = False,
) -> Iterator[None]:
    chance = random.Random(f"system {seed}")
    logger = logging.getLogger("kstore")
    levels = logger.level, logger.propagate
    complaints = Complaints(complain)
    was_collecting = gc.isenabled()
    with ExitStack() as stack:
        enter = stack.enter_context
        enter(patch.object(os, "urandom", chance.randbytes))
        enter(patch.object(os, "cpu_count", lambda: 1))
        enter(patch.object(os, "fsync", lambda _descriptor: None))
        enter(patch.object(time, "monotonic", loop.time))
        enter(patch.object(time, "monotonic_ns", lambda: int(loop.now * 1e9)))
        enter(patch.object(kstore.cluster.zk.session, "Client", kazoo_client.SimKazooClient))
        enter(patch.object(host_names, "_is_address", lambda _host: True))
        enter(patch.object(kstore.server.app, "Listeners", listeners.SimListeners))
        enter(patch.object(kstore.log.storage.directory, "FileRecords", disk.SimRecords))
        enter(patch.object(kstore.server.hangs.watchdog, "WatchdogThread", SimWatchdogThread))
        enter(patch.object(DiskThreads, "_hand_over", hand_over))
        enter(slow_disks(seed))
        enter(simulated_journals(disks, seed))
        enter(simulated_reserves(disks))
        # Inode numbers differ from run to run.
        enter(patch.object(DirLock, "id_in", lambda lock, boot_id: f"{boot_id} {lock.path.removeprefix(disks.root)}"))
        for name, method in disk.patched_methods().items():
            enter(patch.object(DiskDirectory, name, method))

        def itself(log: Any) -> Any:
            return log

        # Native code reports appends and high watermarks. The rare changes are Python methods.
        set_change_hook(lambda log: loop.touched.update({log: None}))
        stack.callback(set_change_hook, None)
        for owner, name, log_of in (
            (PartitionLog, "truncate_to", itself),
            (PartitionLog, "truncate_fully_and_start_at", itself),
            (LogState, "maybe_increment_log_start_offset", itself),
            (Partition, "become_leader", lambda partition: partition.log),
            (Partition, "become_follower", lambda partition: partition.log),
            (Partition, "on_isr_confirmed", lambda partition: partition.log),
        ):
            enter(patch.object(owner, name, touching(loop, owner.__dict__[name], log_of)))
        enter(patch.object(kazoo_client, "wiring", wiring))
        enter(patch.object(listeners, "network", wiring.network))
        enter(patch.object(disk, "disks", disks))
        state = random.getstate()
        random.seed(f"library {seed}")
        stack.callback(random.setstate, state)
        logger.addHandler(complaints)
        stack.callback(logger.removeHandler, complaints)
        if not shows_log:
            logger.setLevel(logging.ERROR)
            logger.propagate = False
            stack.callback(setattr, logger, "propagate", levels[1])
            stack.callback(logger.setLevel, levels[0])
        # Garbage is collected only between two simulations.
        gc.disable()
        if was_collecting:
            stack.callback(gc.enable)
        yield
