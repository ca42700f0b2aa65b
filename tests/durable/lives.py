"""Lives of a durable broker, which end with a kill or a power cut at a random sync, also during the start.

python -m tests.durable.lives SEED [MUTANT]        with `chaos/watched_syncs.c` in LD_PRELOAD

With an odd seed, the broker often changes between its journal and rounds of syncs.
"""

import logging
import os
import random
import signal
import sys
import tempfile
import traceback
from contextlib import nullcontext, suppress
from itertools import count
from pathlib import Path

import kstore
from kstore.errors import KafkaStorageError
from kstore.log.file_table import JOURNAL_DIR
from kstore.log.journal import replay
from tests.durable.disk import Disk
from tests.durable.ledger import Ledger
from tests.durable.life import DIRECTORIES, Life, content_of
from tests.durable.mutants import MUTANTS
from tests.durable.small_rounds import small_rounds

LIVES, STEPS = 10, 150
UNLIMITED = 10**9


class Alarms(logging.Handler):
    def __init__(self):
        super().__init__(logging.ERROR)

    def emit(self, record):
        print("false alarm:", self.format(record), file=sys.stderr, flush=True)
        os._exit(1)


def in_child(function):
    """Returns True if the child was killed. Fails unless it ends normally otherwise."""
    if (pid := os.fork()) == 0:
        try:
            logging.getLogger().addHandler(Alarms())
            function()
        except BaseException:
            traceback.print_exc()
            os._exit(1)
        os._exit(0)
    status = os.waitstatus_to_exitcode(os.waitpid(pid, 0)[1])
    if status not in (0, -signal.SIGKILL):
        sys.exit(1)
    return status != 0


class Machine:
    def __init__(self, top, seed):
        self.disk, self.chance, self.ledger_path = Disk(top), random.Random(seed), top / "ledger"
        self.roots = [self.disk.root / name for name in DIRECTORIES]
        for path in [*self.roots, top / "store"]:
            path.mkdir()
        self.disk.sync_all()

    def live(self, syncs, *, closes=False):
        chance = random.Random(self.chance.random())

        def run():
            self.disk.watch(syncs)
            life = Life(self.disk.root, Ledger(self.ledger_path), chance)
            life.check()
            for _ in range(0 if closes else STEPS):
                life.step()
            if closes or chance.random() < 0.5:
                life.broker.close()

        in_child(run)

    def live_and_leave_entries(self):
        """This life does not leave it to chance that compaction and tiering have worked beside the journal."""

        def run():
            self.disk.watch(UNLIMITED)
            life = Life(self.disk.root, Ledger(self.ledger_path), self.chance)
            for step in [life.produce] * 80 + [life.broker.tend] + [life.produce] * 20:
                step()
            life.assert_tended()

        in_child(run)

    def cut_power_in_replay(self, segments):
        """Cuts it after the replay has synced so many segments. False if the journal names no more than these."""

        def run():
            calls, rewrite = count(), replay._rewrite

            def rewrite_until_the_cut(*arguments):
                if next(calls) == segments:
                    self.disk.kill_at_next_sync()
                rewrite(*arguments)

            replay._rewrite = rewrite_until_the_cut
            self.disk.watch(UNLIMITED)
            Life(self.disk.root, Ledger(self.ledger_path), self.chance)

        is_in_replay = in_child(run)
        self.disk.cut_power(self.chance)
        return is_in_replay

    def check_readers(self):
        """A reader returns all acknowledged records, or refuses."""
        ledger = Ledger(self.ledger_path)
        for path in [path for root in self.roots for path in root.glob("plain-?")]:
            if not list(self.disk.root.glob(f"*/{path.name}.*-future")):
                with suppress(KafkaStorageError), kstore.Log.open(path, readonly=True) as log:
                    ledger.check(path.name, content_of(log.read(isolation="read_uncommitted")))

    def run(self):
        self.live(UNLIMITED, closes=True)
        self.live_and_leave_entries()
        self.disk.cut_power(self.chance)
        was_cut_in_replay = self.cut_power_in_replay(self.chance.randrange(3))
        for _ in range(LIVES):
            self.live(self.chance.randrange(self.chance.choice([30, 400, 1200])))
            if self.chance.random() < 0.8:
                self.disk.cut_power(self.chance)
                in_child(self.check_readers)
        self.live(UNLIMITED, closes=True)
        for root in self.roots:
            assert not (left := list(root.glob(f"{JOURNAL_DIR}*"))), f"a clean shutdown has left {left}"
        assert not (found := [each for each in kstore.verify(*self.roots) if each.is_damage]), found
        assert was_cut_in_replay


if __name__ == "__main__":
    for name in sys.argv[2:]:
        MUTANTS[name]()
    seed = int(sys.argv[1])
    with tempfile.TemporaryDirectory(dir="/dev/shm") as directory, small_rounds(900) if seed % 2 else nullcontext():
        Machine(Path(directory), seed).run()
