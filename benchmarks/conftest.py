"""Shared code of all benchmarks: the measurement, and the final table of rates in each benchmark's unit."""

from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import pytest

from benchmarks.cloud_volume.volume import cloud_volume, local_disk, why_no_cloud_volume
from benchmarks.library.optional import MISSING, why_missing
from benchmarks.report import verdict
from benchmarks.side_by_side.machine import describe

# `pytest benchmarks` runs these comparisons of throughput. The other files run when they are named.
THROUGHPUT = ("bench_engine.py", "bench_log.py", "bench_peers.py", "bench_bulk.py")


def pytest_ignore_collect(collection_path: Path) -> bool | None:
    """pytest does not ask about the files on its command line."""
    return True if collection_path.match("bench_*.py") and collection_path.name not in THROUGHPUT else None


@pytest.fixture
def measure(benchmark: Any) -> Callable[..., Any]:
    """measure(function, unit, how many units one call does); `setup` runs before each call, unmeasured."""

    def run(
        function: Callable[[], Any],
        unit: str,
        units: float,
        rounds: int = 20,
        setup: Callable[[], None] | None = None,
        warm_up_rounds: int = 2,
    ) -> Any:
        result = benchmark.pedantic(function, rounds=rounds, warmup_rounds=warm_up_rounds, setup=setup)
        rate = units / benchmark.stats.stats.median
        benchmark.extra_info.update(unit=unit, per_second=f"{rate:,.0f}")
        return result

    return run


@pytest.fixture
def goal(benchmark: Any) -> Callable[[float, float, str], None]:
    """goal(measured, limit, unit) reports whether a value is within its limit. It never fails: the host may be slow."""

    def check(measured: float, limit: float, unit: str) -> None:
        line = f"{benchmark.name} takes {measured:,.3f} {unit}. Goal: {verdict(measured, limit)}"
        benchmark.extra_info.setdefault("lines", []).append(line)

    return check


@pytest.fixture(params=["local disk", "cloud volume"])
def disk(request: pytest.FixtureRequest) -> Iterator[Path]:
    """An empty directory that is named after its disk."""
    if request.param == "cloud volume" and (reason := why_no_cloud_volume()):
        pytest.skip(reason)
    with local_disk() if request.param == "local disk" else cloud_volume(2) as volume:
        (volume.path / request.param).mkdir()
        yield volume.path / request.param


@pytest.hookimpl(trylast=True)
def pytest_terminal_summary(terminalreporter: pytest.TerminalReporter, config: pytest.Config) -> None:
    session: Any = getattr(config, "_benchmarksession", None)
    rows = [
        (bench.group or "", bench.name, bench.extra_info["per_second"], bench.extra_info["unit"])
        for bench in (session.benchmarks if session else [])
        if "per_second" in bench.extra_info
    ]
    sizes = [
        (bench.name, bench.extra_info["bytes"])
        for bench in (session.benchmarks if session else [])
        if "bytes" in bench.extra_info
    ]
    for bench in session.benchmarks if session else []:
        for line in bench.extra_info.get("lines", ()):
            terminalreporter.write_line(line)
    if MISSING:
        terminalreporter.write_line(f"These peers are skipped, because they are {why_missing(*MISSING)}")
    if sizes:
        terminalreporter.write_line("\nMemory:")
    for name, size in sizes:
        terminalreporter.write_line(f"  {name.removeprefix('test_'):<44} {size:>18,} bytes")
    if not rows:
        return
    terminalreporter.write_line("")
    terminalreporter.write_line("In a second, at the median time:")
    table = config.getoption("--table")
    if table is not None:
        write_table(table, sorted(rows))
    shown = ""
    for group, name, rate, unit in sorted(rows):
        if group != shown:
            terminalreporter.write_line(f"\n{group}")
            shown = group
        terminalreporter.write_line(f"  {name.removeprefix('test_'):<44} {rate:>18} {unit}")


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--table", type=Path, help="also write the closing table there, with the machine described")


def write_table(path: Path, rows: list[tuple[str, str, str, str]]) -> None:
    lines = ["# kstore's parts alone: in a second, at the median time", ""]
    lines += [f"- {key}: {value}" for key, value in describe().items()]
    shown = ""
    for group, name, rate, unit in rows:
        if group != shown:
            lines += ["", f"## {group}", "", "| what | a second | |", "|---|---:|---|"]
            shown = group
        lines.append(f"| {name.removeprefix('test_')} | {rate} | {unit} |")
    path.write_text("\n".join(lines) + "\n")
