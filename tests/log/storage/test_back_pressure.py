"""Writers on a disk of 125 MB/s, in steps of 5 ms."""

from dataclasses import dataclass

import pytest

from kstore.log.storage.back_pressure import BackPressure

LIMIT, STEP_BYTES, STEPS = 200_000_000, 625_000, 4000


@dataclass
class Writer:
    size: int
    pause_steps: int = 1
    written: int = 0
    holds: int = 0
    next_step: float = 0


def run(writers):
    """Returns the backlog after each step. A writer pauses also after a wait, as a follower does for its fetch."""
    pressure, backlog, backlogs = BackPressure(), LIMIT, []
    for step in range(STEPS):
        for writer in writers:
            if writer.next_step <= step:
                writer.next_step = step + writer.pause_steps
                writer.written += writer.size
                backlog += writer.size
                if backlog > LIMIT and pressure.charge(writer, writer.size):
                    writer.holds += 1
                    writer.next_step = float("inf")
                    pressure.hold(writer, lambda writer=writer: writer)
        backlog -= STEP_BYTES
        for resume in pressure.release(written=STEP_BYTES, room=LIMIT - backlog):
            resume().next_step = step + resume().pause_steps
        backlogs.append(backlog)
    return backlogs


@pytest.mark.parametrize(("count", "size", "pause"), [(1, 1_000_000, 1), (120, 1_000_000, 20), (200, 16_000, 1)])
def test_large_writers_share_the_disk_and_a_small_one_never_waits(count, size, pause):
    small, large = Writer(500), [Writer(size, pause) for _ in range(count)]
    backlogs = run([small, *large])[STEPS // 4 :]
    assert small.holds == 0
    assert 0.75 * LIMIT < min(backlogs) <= max(backlogs) < 1.25 * LIMIT
    assert min(each.written for each in large) > 0.6 * STEPS * STEP_BYTES / count


def test_writer_of_huge_requests_does_not_starve():
    huge = Writer(20_000_000)
    run([huge, *(Writer(300_000) for _ in range(9))])
    assert huge.written > 0.04 * STEPS * STEP_BYTES


def test_disk_that_has_caught_up_ends_all_waits_and_debts():
    pressure = BackPressure()
    assert pressure.charge("held", 10**9)
    assert pressure.charge("other", 10**9)
    pressure.hold("held", print)
    assert pressure.release(written=0, room=0) == []
    assert pressure.release_all() == [print]
    assert (pressure.held_writers, pressure.must_wait("other")) == (0, False)
