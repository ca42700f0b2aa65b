"""Sizes and durations with a unit, such as 5MiB and 7d."""

import re
from collections.abc import Mapping

SIZE_UNITS = {"B": 1, "kB": 10**3, "KB": 10**3, "MB": 10**6, "GB": 10**9, "KiB": 2**10, "MiB": 2**20, "GiB": 2**30}
DURATION_UNITS = {"ms": 1, "s": 1000, "m": 60_000, "min": 60_000, "h": 3_600_000, "d": 86_400_000, "w": 604_800_000}
AMOUNT = re.compile(r"([0-9]{1,30})(?:\.([0-9]{1,30}))? ?([A-Za-z]*)")


def amount_of(text: str, units: Mapping[str, int]) -> int | None:
    """None if the text is no number with one of these units."""
    found = AMOUNT.fullmatch(text.strip())
    if found is None or found[3] not in units:
        return None
    whole, fraction = found[1], found[2] or ""
    amount: int = int(whole + fraction) * units[found[3]] // 10 ** len(fraction)
    return amount


def size_text(size: int) -> str:
    value, unit = float(size), "B"
    for unit in ("B", "KiB", "MiB", "GiB", "TiB"):
        if value < 1024 or unit == "TiB":
            break
        value /= 1024
    return f"{size} B" if unit == "B" else f"{value:.1f} {unit}"


def duration_ms_of(text: str) -> int | None:
    return amount_of(text, DURATION_UNITS)


def without_units(configs: Mapping[str, str]) -> dict[str, str]:
    """retention.ms=7d and segment.bytes=1GiB as plain numbers. The broker judges all other values."""
    plain = dict(configs)
    for key, value in configs.items():
        units = {"ms": DURATION_UNITS, "bytes": SIZE_UNITS}.get(key.rpartition(".")[2], {})
        if (amount := amount_of(value, units)) is not None:
            plain[key] = str(amount)
    return plain
