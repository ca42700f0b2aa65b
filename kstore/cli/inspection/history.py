"""The values of many series over the last minutes, in 8 bytes each."""

from array import array
from bisect import bisect_left
from collections.abc import Mapping
from math import isnan, nan

KEPT_S = 15 * 60
TREND_S = 60

# Such as ("rate", "orders") or ("group", "billing"). The cluster has ("rate", "") and ("lag", "").
type Series = tuple[str, str]


class History:
    """All series end at the last time, and a new one is shorter. An unknown value is stored as NaN."""

    def __init__(self) -> None:
        # Replaced as a whole, because other threads read it.
        self._state: tuple[list[float], dict[Series, array[float]]] = [], {}

    def add(self, time_s: float, values: Mapping[Series, float | None]) -> None:
        times, before = self._state
        times = [*times[bisect_left(times, time_s - KEPT_S) :], time_s]
        series = {}
        for name in before.keys() | values.keys():
            value = values.get(name)
            row = (before.get(name, array("d")) + array("d", [nan if value is None else value]))[-len(times) :]
            if name in values or not all(map(isnan, row)):
                series[name] = row
        self._state = times, series

    def points(self, name: Series) -> list[list[float | None]]:
        """The times and the values, with None for an unknown one."""
        times, series = self._state
        values = [None if isnan(each) else each for each in series.get(name, ())]
        return [list(times), [*[None] * (len(times) - len(values)), *values]]

    def trend(self, name: Series) -> float | None:
        """The change per second in the last minute."""
        times, series = self._state
        count = len(times) - bisect_left(times, times[-1] - TREND_S)
        latest_first = zip(reversed(times), series[name][: -count - 1 : -1], strict=False)
        known = [(time_s, value) for time_s, value in latest_first if not isnan(value)]
        if not known or known[0][0] != times[-1] or known[0][0] <= known[-1][0]:
            return None
        return (known[0][1] - known[-1][1]) / (known[0][0] - known[-1][0])
