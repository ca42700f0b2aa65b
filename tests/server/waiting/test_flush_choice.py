"""The choice between the journal and rounds of syncs follows the load and the disk, and does not flutter."""

from itertools import count

import pytest

from kstore.log.storage.disk_space import KIB
from kstore.server.waiting.flush_choice import (
    FIRST_PAUSE_S,
    VOTES_FOR_JOURNAL,
    VOTES_FOR_SYNCS,
    FlushChoice,
)

LARGE, BETWEEN, SMALL = ([size * KIB] * 40 for size in (64, 40, 16))
DISK_RATE = 125e6
NEVER = 1000


class Directory:
    def __init__(self):
        self.choice, self.now_s = FlushChoice(), 100.0

    def journal_round(self, sizes, idle_s=0):
        self.now_s += idle_s + (seconds := sum(sizes) / DISK_RATE)
        self.choice.on_journal_round(sum(sizes), sizes, seconds, self.now_s)

    def rounds_until_syncs(self):
        return next(rounds for rounds in count(1) if self.journal_round(LARGE) or self.choice.writes_once)

    def rounds_until_journal(self, sizes, rate=0.8 * DISK_RATE):
        for rounds in range(1, NEVER):
            self.now_s += sum(sizes) / rate
            self.choice.on_sync_round(len(sizes), sum(sizes), sum(sizes), self.now_s)
            if not self.choice.writes_once:
                return rounds
        return NEVER


@pytest.fixture
def directory():
    return Directory()


def test_large_rounds_in_a_row_choose_syncs_and_small_ones_the_journal(directory):
    assert directory.rounds_until_syncs() == VOTES_FOR_SYNCS
    assert directory.rounds_until_journal(SMALL) == VOTES_FOR_JOURNAL


@pytest.mark.parametrize(
    ("sizes", "idle_s"),
    [(SMALL, 0), (BETWEEN, 0), (LARGE[:3], 0), (LARGE[:5] + SMALL, 0), (LARGE, 0.05)],
    ids=["small logs", "medium logs", "few bytes", "mostly small logs", "an idle disk"],
)
def test_journal_stays_with(directory, sizes, idle_s):
    for _ in range(100):
        directory.journal_round(sizes, idle_s)
    assert not directory.choice.writes_once


def test_large_rounds_between_small_ones_do_not_choose_syncs(directory):
    for sizes in [LARGE, SMALL] * 50:
        directory.journal_round(sizes)
    assert not directory.choice.writes_once


@pytest.mark.parametrize("sizes", [LARGE, BETWEEN])
def test_syncs_stay_if_they_beat_half_of_the_disks_rate(directory, sizes):
    directory.rounds_until_syncs()
    assert directory.rounds_until_journal(sizes, rate=0.55 * DISK_RATE) == NEVER
    assert directory.rounds_until_journal(SMALL) == VOTES_FOR_JOURNAL
    assert directory.rounds_until_syncs() == VOTES_FOR_SYNCS


def test_syncs_that_are_slower_than_the_journal_end_soon(directory):
    directory.rounds_until_syncs()
    assert directory.rounds_until_journal(LARGE, rate=0.25 * DISK_RATE) < 3 * VOTES_FOR_SYNCS


def test_one_long_pause_does_not_end_syncs(directory):
    directory.rounds_until_syncs()
    directory.now_s += 10
    assert directory.rounds_until_journal(LARGE) == NEVER


@pytest.mark.parametrize(
    ("sizes", "rate", "compresses"), [(SMALL, DISK_RATE, True), (SMALL, 1e9, False), (LARGE, DISK_RATE, False)]
)
def test_journal_compresses_small_logs_on_a_slow_disk(directory, sizes, rate, compresses):
    for _ in range(5):
        directory.choice.on_journal_write(sum(sizes), sum(sizes) / rate + 0.001)
        directory.journal_round(sizes)
    assert directory.choice.compresses == compresses


def test_attempts_that_fail_become_rarer_until_one_succeeds(directory):
    pauses_s = []
    for sizes in (SMALL, SMALL, SMALL, LARGE, SMALL, LARGE):
        began_s = directory.now_s
        directory.rounds_until_syncs()
        pauses_s.append(directory.now_s - began_s)
        if directory.rounds_until_journal(sizes) == NEVER:
            directory.rounds_until_journal(SMALL)
    assert pauses_s == pytest.approx([FIRST_PAUSE_S * factor for factor in (0, 1, 4, 16, 0, 1)], abs=0.2)
