"""Runs each operation at a usual size and at ten times that size. Fails if a cost grows faster than the work."""

import argparse
import resource
import sys
import tempfile
from collections.abc import Callable
from functools import partial
from pathlib import Path

from benchmarks.growth import clients, library, logs, topics
from benchmarks.growth.site import BACK_ENDS, started
from benchmarks.growth.verdict import FACTOR, Cost, faults, median_cost
from benchmarks.side_by_side.brokers import CHECKOUT

SCENARIOS = topics.SCENARIOS | logs.SCENARIOS | clients.SCENARIOS
LIBRARY = "library"
HEADER = f"{'':34}{'CPU s':>8}{'CPU s':>9}{'ratio':>7}{'elapsed s':>11}{'silent ms':>11}"

# Runs a scenario in a directory at a size, and returns the cost of each operation.
Run = Callable[[Path, int], dict[str, Cost]]


def run_brokers(back_end: str, version: str, name: str, directory: Path, size: int) -> dict[str, Cost]:
    with started(back_end, version, SCENARIOS[name], directory) as site:
        SCENARIOS[name].run(site, size)
        return site.costs


def run_library(name: str, directory: Path, size: int) -> dict[str, Cost]:
    program = library.Program(directory)
    library.SCENARIOS[name].run(program, size)
    return program.costs


def compare(title: str, run: Run, usual_size: int, rounds: int) -> list[str]:
    """Prints the medians of both sizes, which take turns. Returns the operations that exceed a limit."""
    sizes = (usual_size, FACTOR * usual_size)
    results: dict[int, list[dict[str, Cost]]] = {size: [] for size in sizes}
    for size in rounds * sizes:
        with tempfile.TemporaryDirectory(prefix="kstore-growth-") as directory:
            results[size].append(run(Path(directory), size))
    print(f"\n{title}: {sizes[0]:,} and {sizes[1]:,}\n{HEADER}")
    failed = []
    for operation in results[usual_size][0]:
        usual, large = (median_cost([each[operation] for each in results[size]]) for size in sizes)
        exceeded = ", ".join(faults(usual, large))
        figures = f"{usual.cpu_s:8.3f}{large.cpu_s:9.3f}{large.cpu_s / usual.cpu_s:7.1f}{large.elapsed_s:11.2f}"
        silence_ms = 1000 * max(usual.silence_s, large.silence_s)
        print(f"  {operation:32}{figures}{silence_ms:11.0f}  {exceeded}".rstrip(), flush=True)
        if exceeded:
            failed.append(f"{title}, {operation}: {exceeded}")
    return failed


def parse_arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="python -m benchmarks.growth", description=__doc__)
    names = list(dict.fromkeys([*SCENARIOS, *library.SCENARIOS]))
    parser.add_argument("--only", nargs="+", choices=names, default=names)
    parser.add_argument("--on", nargs="+", choices=[*BACK_ENDS, LIBRARY], default=[*BACK_ENDS, LIBRARY])
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--checkout", help="run the brokers of another clone, built there")
    return parser.parse_args()


def main() -> int:
    options = parse_arguments()
    _, max_files = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (max_files, max_files))
    version = CHECKOUT + str(Path(options.checkout).resolve()) if options.checkout else "kstore"
    failed = []
    for place in options.on:
        scenarios = library.SCENARIOS if place == LIBRARY else SCENARIOS
        for name in [name for name in options.only if name in scenarios]:
            run = partial(run_library, name) if place == LIBRARY else partial(run_brokers, place, version, name)
            failed += compare(f"{place}, {name}", run, scenarios[name].usual_size, options.rounds)
    print(f"\n{len(failed)} operations exceed a limit", *failed, sep="\n  ")
    return bool(failed)


if __name__ == "__main__":
    sys.exit(main())
