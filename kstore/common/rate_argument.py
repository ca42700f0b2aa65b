"""The argument type of a rate, such as 5MiB/s. It is apart from `units`, because the library must not load argparse."""

import argparse

from kstore.common.units import SIZE_UNITS, amount_of

# A request has the rate as a float, which is exact up to here.
MAX_RATE = 2**53


def parse_rate(text: str, hint_for_zero: str = "") -> int:
    """An argument type for bytes per second."""
    rate = amount_of(text.strip().removesuffix("/s"), SIZE_UNITS | {"": 1})
    if rate is None:
        raise argparse.ArgumentTypeError(f"{text!r} is not a size: give a number with B, kB, MB, GB, KiB, MiB or GiB")
    if rate < 1:
        raise argparse.ArgumentTypeError(f"{text!r} is less than 1 byte{hint_for_zero}")
    if rate > MAX_RATE:
        raise argparse.ArgumentTypeError(f"{text!r} is more than {MAX_RATE} bytes")
    return rate
