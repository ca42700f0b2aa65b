"""The chart that leads docs/performance.md: kstore's figures as multiples of Kafka's."""

from collections.abc import Sequence
from pathlib import Path
from typing import NamedTuple, Self

import matplotlib as mpl
from matplotlib.axes import Axes
from matplotlib.figure import Figure as Canvas

from benchmarks.report import Figure, Ratio

BAR_COLOR, LINE_COLOR = "#93c5fd", "#475569"
# Text stays text, and equal figures give an equal file.
STYLE = {"svg.fonttype": "none", "svg.hashsalt": "kstore", "font.size": 9, "axes.spines.top": False}


class Bar(NamedTuple):
    title: str
    ratio: Ratio
    is_more_better: bool

    @classmethod
    def of(cls, title: str, figure: Figure) -> Self:
        return cls(title.replace("`", ""), figure.ratio, figure.is_more_better)


def draw(bars: Sequence[Bar], path: Path) -> None:
    costs, rates = ([bar for bar in bars if bar.is_more_better == kind] for kind in (False, True))
    with mpl.rc_context(STYLE):
        canvas = Canvas(figsize=(9, 1.4 + 0.27 * len(bars)), layout="constrained")
        upper, lower = canvas.subplots(2, height_ratios=(len(costs), len(rates)))
        draw_panel(upper, costs, "kstore's cost as a part of Kafka's: less is better")
        draw_panel(lower, rates, "kstore's rate as a multiple of Kafka's: more is better")
        canvas.savefig(path, metadata={"Date": None})


def draw_panel(axes: Axes, bars: Sequence[Bar], title: str) -> None:
    medians, lows, highs = zip(*(bar.ratio for bar in bars), strict=True)
    axes.barh([bar.title for bar in bars], medians, color=BAR_COLOR)
    axes.hlines(range(len(bars)), lows, highs, color=LINE_COLOR, linewidth=1)
    for row, (median, high) in enumerate(zip(medians, highs, strict=True)):
        axes.annotate(f"{median:.2f}", (high, row), (4, 0), textcoords="offset points", va="center")
    axes.axvline(1, color=LINE_COLOR, linestyle="--", linewidth=1)
    axes.annotate("Kafka", (1, 0), (4, 0), textcoords="offset points", va="center", color=LINE_COLOR)
    axes.set(xlim=(0, 1.1 * max(1, *highs)), ylim=(len(bars) - 0.4, -0.6))
    axes.set_title(title, loc="left", fontweight="bold", fontsize=10)
    axes.spines.right.set_visible(False)
