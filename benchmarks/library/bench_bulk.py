"""Many bytes through the library, compared with lmdb, the bare codec and Parquet: `make bench ONLY=bulk`.

Each engine has a process of its own (`bulk_loads.py`), so that it does not inherit another one's heap. They take turns
with rounds of 48 MB. Nothing is synced, opening and closing a store are not measured, and reads come from the page
cache. A ratio is the median of kstore's speed divided by the peer's in the same round, so above 1 kstore is faster.
"""

import subprocess
import sys
from contextlib import ExitStack
from functools import partial
from pathlib import Path
from statistics import median
from typing import Any

import pytest

from benchmarks.library import bulk_loads
from benchmarks.library.bench_peers import interleave
from benchmarks.library.bulk_loads import JSON, TOTAL_BYTES, Seconds
from benchmarks.library.optional import MISSING, why_missing
from benchmarks.report import ratio_of_pairs, verdict
from tests.judge.home import REPOSITORY

# The ratios of the speeds, by peer, codec and clock.
GOALS = {
    ("lmdb", "none", "cpu"): 1.5,
    ("bare zstd", "zstd", "wall"): 1.15,
    ("Parquet", "lz4", "wall"): 0.6,
    ("Parquet", "zstd", "wall"): 0.8,
}


def start(*arguments: object) -> subprocess.Popen[str]:
    command = [sys.executable, "-m", bulk_loads.__name__, *map(str, arguments)]
    return subprocess.Popen(command, cwd=REPOSITORY, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)


def run_round(process: subprocess.Popen[str]) -> Seconds:
    assert process.stdout is not None
    print(file=process.stdin, flush=True)
    return Seconds(*map(float, process.stdout.readline().split()))


def compare(benchmark: Any, directory: Path, ours: str, peer: str, codec: str, value_bytes: int) -> None:
    with ExitStack() as stack:
        processes = {name: stack.enter_context(start(name, codec, value_bytes, directory)) for name in (ours, peer)}
        rounds = interleave(benchmark, {name: partial(run_round, process) for name, process in processes.items()})
    label = f"{ours}, {'JSON' if value_bytes == JSON else f'{value_bytes:,} B'}, compression {codec}"
    for clock, title in {"wall": "wall time", "cpu": "CPU time"}.items():
        rates = {name: [TOTAL_BYTES / 1e6 / getattr(each[name], clock) for each in rounds] for name in processes}
        ratio = ratio_of_pairs(rates[peer], rates[ours])
        cells = ", ".join(f"{name} {median(own):,.0f}" for name, own in rates.items())
        line = f"{label}, {title}: {ratio.median:.2f} [{ratio.low:.2f}, {ratio.high:.2f}] times {peer}; MB/s: {cells}"
        if goal := GOALS.get((peer, codec, clock)):
            line += f". Goal: {verdict(ratio.median, goal, is_more_better=True)}"
        benchmark.extra_info.setdefault("lines", []).append(line)


@pytest.mark.skipif("lmdb" in MISSING, reason=why_missing("lmdb"))
@pytest.mark.parametrize("value_bytes", [1000, 100_000])
def test_batch(benchmark: Any, tmp_path: Path, value_bytes: int) -> None:
    compare(benchmark, tmp_path, "batch()", "lmdb", "none", value_bytes)


def test_batch_with_zstd(benchmark: Any, tmp_path: Path) -> None:
    compare(benchmark, tmp_path, "batch()", "bare zstd", "zstd", JSON)


@pytest.mark.parametrize("codec", ["none", "lz4", "zstd"])
def test_scan(benchmark: Any, tmp_path: Path, codec: str) -> None:
    compare(benchmark, tmp_path, "scan()", "Parquet", codec, JSON)
