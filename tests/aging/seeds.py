"""The seeds of a run: `KSTORE_YEAR_SEEDS=a:b`, which `make year` sets, or a few for `make test`."""

import os


def seeds(short: int) -> range:
    first, end = os.environ.get("KSTORE_YEAR_SEEDS", f"0:{short}").split(":")
    return range(int(first), int(end))
