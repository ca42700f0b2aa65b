"""Runs each operation at a usual size and at ten times that size. Fails if a cost grows faster than the work.

By default a scenario has one round, and three if that exceeds a limit. The files are in memory.
"""

import tempfile
from collections.abc import Callable, Sequence
from functools import partial
from pathlib import Path

from benchmarks.growth import calls, clients, library, logs, shares, topics
from benchmarks.growth.site import BACK_ENDS, allow_all_open_files, kstore_version, settings_of, started
from benchmarks.growth.verdict import FACTOR, Cost, Round, faults, means, medians, run_rounds

SCENARIOS = topics.SCENARIOS | logs.SCENARIOS | clients.SCENARIOS | shares.SCENARIOS
LIBRARY_SCENARIOS = library.SCENARIOS | calls.SCENARIOS
LIBRARY = "library"
CHOICES = {"only": tuple(SCENARIOS | LIBRARY_SCENARIOS), "on": (*BACK_ENDS, LIBRARY)}
# A disk adds costs that are not kstore's: ext4 without a journal searches recently deleted inodes for each file.
MEMORY = "/dev/shm"
HEADER = f"{'':34}{'CPU s':>8}{'CPU s':>9}{'ratio':>7}{'elapsed s':>11}{'silent ms':>11}"

# Runs a scenario in a directory at a size, and returns the cost of each operation.
Run = Callable[[Path, int], dict[str, Cost]]


def run_brokers(back_end: str, version: str, name: str, directory: Path, size: int) -> dict[str, Cost]:
    with started(back_end, version, settings_of(SCENARIOS[name], back_end), directory) as site:
        SCENARIOS[name].run(site, size)
        return site.costs


def run_library(name: str, directory: Path, size: int) -> dict[str, Cost]:
    program = library.Program(directory)
    LIBRARY_SCENARIOS[name].run(program, size)
    return program.costs


def run_in_new_directory(run: Run, size: int) -> dict[str, Cost]:
    with tempfile.TemporaryDirectory(prefix="kstore-growth-") as directory:
        return run(Path(directory), size)


def run_pair(run: Run, usual_size: int) -> Round:
    return [run_in_new_directory(run, size) for size in (usual_size, FACTOR * usual_size)]


def run_for_equal_times(run: Run, usual_size: int) -> Round:
    """Repeats the usual size around the large one, because a run of milliseconds misses the slow phases of a host."""
    before = [run_in_new_directory(run, usual_size) for _ in range(FACTOR // 2)]
    large = run_in_new_directory(run, FACTOR * usual_size)
    after = [run_in_new_directory(run, usual_size) for _ in range(FACTOR // 2)]
    return [means(before + after), large]


def compare(title: str, run_round: Callable[[int], Round], usual_size: int, rounds: int | None) -> list[str]:
    """Prints the medians of both sizes, which take turns. Returns the operations that exceed a limit."""
    results = run_rounds(partial(run_round, usual_size), rounds)
    print(f"\n{title}: {usual_size:,} and {FACTOR * usual_size:,}, {len(results)} round(s)\n{HEADER}")
    failed = []
    for operation, (usual, large) in medians(results).items():
        exceeded = ", ".join(faults(usual, large))
        figures = f"{usual.cpu_s:8.3f}{large.cpu_s:9.3f}{large.cpu_s / usual.cpu_s:7.1f}{large.elapsed_s:11.2f}"
        silence_ms = 1000 * max(usual.silence_s, large.silence_s)
        print(f"  {operation:32}{figures}{silence_ms:11.0f}  {exceeded}".rstrip(), flush=True)
        if exceeded:
            failed.append(f"{title}, {operation}: {exceeded}")
    return failed


def main(
    only: Sequence[str] = CHOICES["only"],
    on: Sequence[str] = CHOICES["on"],
    checkout: str | None = None,
    directory: str = MEMORY,
    rounds: int | None = None,
) -> bool:
    tempfile.tempdir = directory
    allow_all_open_files()
    version = kstore_version(checkout)
    failed = []
    for place in on:
        scenarios = LIBRARY_SCENARIOS if place == LIBRARY else SCENARIOS
        for name in [name for name in only if name in scenarios]:
            run = partial(run_library, name) if place == LIBRARY else partial(run_brokers, place, version, name)
            run_round = partial(run_for_equal_times if place == LIBRARY else run_pair, run)
            failed += compare(f"{place}, {name}", run_round, scenarios[name].usual_size, rounds)
    print(f"\n{len(failed)} operations exceed a limit", *failed, sep="\n  ")
    return bool(failed)
