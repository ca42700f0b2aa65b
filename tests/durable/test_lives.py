"""Simulated power cuts lose nothing that a durable broker has acknowledged, unless a rule of the journal is broken."""

import os
import subprocess
import sys

import pytest

from kstore.log.storage.directory import DAMAGED_SUFFIX
from tests.chaos.preload import library
from tests.durable.mutants import MUTANTS
from tests.judge.home import REPOSITORY
from tests.marks import amount, first_cases

pytestmark = pytest.mark.skipif(sys.platform != "linux", reason="needs LD_PRELOAD and /dev/shm")


def live(seed, *mutants):
    preloaded = f"{os.environ.get('LD_PRELOAD', '')} {library('watched_syncs')}".strip()
    command = [sys.executable, "-m", "tests.durable.lives", str(seed), *mutants]
    environment = os.environ | {"LD_PRELOAD": preloaded}
    return subprocess.run(command, cwd=REPOSITORY, env=environment, capture_output=True, text=True, timeout=600)


@pytest.mark.parametrize("seed", first_cases(2, range(amount(4, long=100))))
def test_nothing_is_lost_and_no_alarm_is_raised(seed):
    done = live(seed)
    assert done.returncode == 0, done.stderr


@pytest.mark.slow
@pytest.mark.parametrize("mutant", MUTANTS)
def test_broken_rule_is_noticed(mutant):
    failed = next(done for seed in range(40) if (done := live(seed, mutant)).returncode)
    signs = ("has lost", "is lost", "are lost", "may be lost", "records again", DAMAGED_SUFFIX)
    assert any(sign in failed.stderr for sign in signs), failed.stderr
