"""The seeds of a run: `a:b` in a variable that a target such as `make year` sets, or a few for `make test`."""

import os


def seeds(short: int, variable: str = "KSTORE_YEAR_SEEDS") -> range:
    first, end = os.environ.get(variable, f"0:{short}").split(":")
    return range(int(first), int(end))
