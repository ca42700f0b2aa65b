"""The runner and the report that all benchmarks share."""

from itertools import count
from types import SimpleNamespace

from benchmarks.page import performance
from benchmarks.report import Figure, figure_of, figures_of, goal_text, ratio_of_pairs, report
from benchmarks.runner import KSTORE, MAX_STEADY_RUNS, PEER, SIDES, WarmUp, run_pairs, warm_up_until_steady


def test_sides_swap_places_in_every_other_pair() -> None:
    turns = count()
    assert run_pairs(SIDES, lambda _: next(turns), 3) == {PEER: [0, 3, 4], KSTORE: [1, 2, 5]}


def test_sides_can_keep_their_order() -> None:
    turns = count()
    assert run_pairs(SIDES, lambda _: next(turns), 3, swaps=False) == {PEER: [0, 2, 4], KSTORE: [1, 3, 5]}


def test_warm_up_ends_after_two_quiet_runs_in_a_row() -> None:
    warm_up = WarmUp(3600)
    for compiler_part in (0.5, 0.01, 0.2, 0.01, 0.01):
        assert not warm_up.is_over
        warm_up.record(compiler_part)
    assert warm_up.is_over


def test_warm_up_ends_when_its_time_is_over() -> None:
    assert WarmUp(0).is_over


def test_warm_up_continues_until_the_figure_is_steady() -> None:
    values = iter([9, 7, 5, 3, 3, 3, 3, 3, 100])
    assert warm_up_until_steady(lambda: next(values))
    assert list(values) == [100]


def test_warm_up_gives_up_on_a_figure_that_keeps_changing() -> None:
    runs = count()
    assert not warm_up_until_steady(lambda: 2.0 ** next(runs))
    assert next(runs) == MAX_STEADY_RUNS


def test_ratio_is_the_median_of_the_pairs_and_not_the_ratio_of_the_medians() -> None:
    assert ratio_of_pairs([1, 10, 100], [2, 1, 50]) == (0.5, 0.1, 2)


def test_report_shows_medians_ratio_and_goal() -> None:
    cost = figure_of("cpu", "s", {PEER: [4, 8], KSTORE: [1, 2]}, float, goal=0.5)
    text = report([cost, cost._replace(name="rate", is_more_better=True)])
    assert "| cpu | s | 6 (4 - 8) | 1.5 (1 - 2) | 0.25 [0.25, 0.25] | 0.5, met |" in text
    assert "| 0.5, not met |" in text


def test_report_of_kstore_alone_has_no_columns_for_a_peer() -> None:
    assert report([Figure("cpu", "s", [], [1], goal=0.5)]).startswith("| figure | unit | kstore |\n")


def test_bound_judges_the_median_of_kstore_alone() -> None:
    results = {KSTORE: [SimpleNamespace(wait=each, lost=0) for each in (1, 9, 30)]}
    wait, lost = figures_of("load", results, {"wait": "ms", "lost": "records"}, bounds={"wait": 10, "lost": 0})
    assert [goal_text(each) for each in (wait, lost, wait._replace(is_more_better=True))] == [
        "at most 10, met",
        "at most 0, met",
        "at least 10, not met",
    ]


def test_page_measures_a_row_of_a_cold_kafka_again_and_leaves_it_out_if_it_stays_cold(monkeypatch, capsys):
    def figures(*cold):
        return {row.figure: Figure(row.figure, "", [1], [1], is_kafka_cold=row in cold) for row in rows}

    rows = warm, recovering, cold = performance.ROWS[:3]
    monkeypatch.setattr(performance, "measure", lambda *_, **__: figures(warm, cold))
    assert performance.warm_rows(rows, figures(recovering, cold)) == [warm, recovering]
    assert f"left out: {cold.figure}\n" in capsys.readouterr().err
