"""The rules by which `make bench-growth` passes."""

from benchmarks.growth.verdict import Cost, Round, faults, means, medians, run_rounds, silence_s


def round_with(ratio: float) -> Round:
    return [{"create": Cost(1, 0, 0)}, {"create": Cost(ratio, 0, 0)}]


def test_only_a_round_that_exceeds_a_limit_is_repeated() -> None:
    assert len(run_rounds(lambda: round_with(10), None)) == 1
    ratios = [16, 10, 17]
    rounds = run_rounds(lambda: round_with(ratios.pop()), None)
    assert (len(rounds), faults(*medians(rounds)["create"])) == (3, ["CPU"])


def test_silence_is_work_or_blocking_but_no_wait_for_a_core() -> None:
    assert silence_s(5, loop_cpu_s=0, queued_s=5) == 0
    assert silence_s(5, loop_cpu_s=0, queued_s=1) == 4
    assert silence_s(5, loop_cpu_s=2, queued_s=50) == 2


def test_a_slow_one_of_several_short_runs_counts() -> None:
    assert means([{"read": Cost(cpu_s, 2, 0)} for cpu_s in (1, 1, 7)]) == {"read": Cost(3, 2, 0)}
