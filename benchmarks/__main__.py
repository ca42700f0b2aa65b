"""The command line of all benchmarks: `python -m benchmarks NAME [OPTIONS]`, which `make bench NAME=` runs.

A benchmark is a module with a function `main`, which returns a true value if the benchmark has failed. Its parameters
are the options that it takes, with their defaults. The module's `CHOICES` lists the words that an option accepts.
"""

import argparse
import compileall
import importlib
import inspect
import signal
import sys
from collections.abc import Sequence
from pathlib import Path
from types import ModuleType
from typing import Any, NamedTuple

from tests.judge.home import REPOSITORY


class Benchmark(NamedTuple):
    module: str
    summary: str


def built_checkout(path: str) -> str:
    """Checks the path, because Python would silently import this kstore in place of a missing one."""
    if not any(Path(path).glob("kstore/_native/**/*.so")):
        raise argparse.ArgumentTypeError(f"{path} is not a built checkout of kstore")
    return str(Path(path).resolve())


BENCHMARKS = {
    "page": Benchmark("page.performance", "measures and writes a table of docs/performance.md (40 minutes)"),
    "kafka": Benchmark("side_by_side.suite", "all figures of the loads of that table, and of Kafka Streams"),
    "profile": Benchmark("side_by_side.partitions.profiling", "a load of the cluster on kstore alone, for a profiler"),
    "apis": Benchmark("apis.check", "each API beside Kafka; fails if a regular request costs more CPU (10 minutes)"),
    "growth": Benchmark("growth.check", "fails if a cost grows faster than the work"),
    "churn": Benchmark("growth.churn", "a broker's memory while 100,000 clients come and go (15 minutes)"),
    "idle-broker": Benchmark("broker.idle_broker", "the CPU time of brokers without clients (20 minutes)"),
    "console": Benchmark("tools.console", "the console with 10,000 partitions, and with a million Avro records"),
    "export": Benchmark("tools.export", "`cluster export` and `cluster import` with 200 and 2,000 topics and groups"),
    "commands": Benchmark("tools.commands", "`kstore produce` and `consume` beside an earlier release (3 minutes)"),
    "forward": Benchmark("tools.forward", "`kstore forward` on loopback, on a slow link and while idle (2 minutes)"),
    "saving": Benchmark("tools.saving", "`kstore consume -o FILE.parquet` beside kcat (1 minute)"),
    "join": Benchmark("tools.join", "the pause of a producer while its broker joins a cluster (1 minute)"),
    "release": Benchmark("library.library_releases", "the library beside an earlier release"),
    "idle-workers": Benchmark("library.idle_workers", "the CPU time and the wake-up of idle asyncio workers"),
    "fixtures": Benchmark("tools.fixtures", "the start of the test fixtures"),
    "scans": Benchmark("scans.figures", "scans into Arrow beside Parquet and an earlier release (3 minutes)"),
    "volume": Benchmark("cloud_volume.small_producer", "a small producer beside a large client on a cloud volume"),
    "eviction": Benchmark(
        "broker.eviction", "the often-read records that stay cached during a replay (2 minutes for each side)"
    ),
    "volume-cluster": Benchmark("cloud_volume.cluster", "three brokers on cloud volumes, and a catch-up"),
    "durable": Benchmark("cloud_volume.durable", "the price of flushes for one broker on a cloud volume (4 minutes)"),
    "durable-cluster": Benchmark("cloud_volume.durable_cluster", "the same for three brokers, and Kafka (20 minutes)"),
    "own-cores": Benchmark("cloud_volume.own_cores", "the highest rates, with clients that need no CPU (20 minutes)"),
    "pauses": Benchmark("cloud_volume.pauses", "a producer's longest wait with 5,000 partitions (4 minutes)"),
    "compaction": Benchmark("cloud_volume.compaction", "compaction on a cloud volume"),
    "repair": Benchmark("cloud_volume.repair", "the scrub and a repair on cloud volumes (5 minutes)"),
    "hung-disk": Benchmark(
        "cloud_volume.hung_disk", "the pause of clients when the disk of one broker hangs (40 minutes)"
    ),
    "consumers": Benchmark(
        "coordinators.consumer_protocol", "a member joins a large group of the consumer protocol (10 minutes)"
    ),
    "shares": Benchmark("coordinators.share_groups", "the CPU time for a share group (10 minutes)"),
    "tiered": Benchmark("tiered.figures", "CPU, memory, requests and speed of tiered storage (9 minutes)"),
    "backup": Benchmark("tiered.backup", "the continuous backup and its restore, with 5 GB in MinIO (12 minutes)"),
    "cluster-backup": Benchmark("tiered.cluster_backup", "the backup of three brokers with 5 GB in MinIO (20 minutes)"),
    "secured": Benchmark("secured.figures", "transactions and offset commits with TLS, logins and ACLs (15 minutes)"),
    "first-use": Benchmark("cloud_volume.first_use", "a producer's wait while others first use a feature (3 minutes)"),
    "kraft": Benchmark("broker.kraft", "brokers under a KRaft controller (10 minutes)"),
}
# The options of all benchmarks, by the name of their parameter.
OPTIONS: dict[str, dict[str, Any]] = {
    "only": {"nargs": "+", "metavar": "WORD", "help": "selects loads or rows (make: ONLY)"},
    "on": {"nargs": "+", "metavar": "WORD", "help": "selects back ends or sides (make: ON)"},
    "short": {"action": "store_true", "help": "a quick look, too short to warm Kafka up (make: SHORT=1)"},
    "tiny": {"action": "store_true", "help": "only tries the requests, at a hundredth of the sizes"},
    "against": {"type": built_checkout, "metavar": "DIR", "help": "compares with this built checkout (make: FROM)"},
    "checkout": {"type": built_checkout, "metavar": "DIR", "help": "runs this checkout's brokers (make: KSTORE)"},
    "alone": {"action": "store_true", "help": "runs kstore without a peer (make: ALONE=1)"},
    "directory": {"metavar": "DIR", "help": "the place of the brokers' files (make: DIR)"},
    "file_system": {"choices": ("ext4", "xfs", "local"), "help": "`local` leaves the model out (make: FS)"},
    "rounds": {"type": int, "help": "the number of runs of each side (make: ROUNDS)"},
    "records": {"type": int, "help": "the number of records in the topic"},
    "warm_up_rounds": {"type": int, "help": "the number of runs that warm Kafka up"},
    "seconds": {"type": float, "help": "the time of each run"},
    "gigabytes": {"type": float, "help": "the amount that the large client writes; the model keeps it in memory"},
    "clients": {"type": int, "help": "the number of clients that come and go"},
    "partitions": {"type": int, "help": "the number of partitions"},
    "profiler": {"metavar": "COMMAND", "help": "a shell command to start with the measurement; {pids} is replaced"},
}


def load(name: str) -> ModuleType:
    """Imports only this benchmark, so that it does not need the packages of the others."""
    return importlib.import_module(f"benchmarks.{BENCHMARKS[name].module}")


def parse_options(name: str, arguments: Sequence[str]) -> dict[str, Any]:
    """The arguments for the benchmark's `main`. Exits if the benchmark does not know an option or a word."""
    module = load(name)
    choices = getattr(module, "CHOICES", {})
    parser = argparse.ArgumentParser(
        prog=f"python -m benchmarks {name}",
        description=module.__doc__,
        argument_default=argparse.SUPPRESS,
        allow_abbrev=False,  # `--on` would otherwise stand for `--only`.
    )
    for option, parameter in inspect.signature(module.main).parameters.items():
        is_required = parameter.default is parameter.empty
        action = parser.add_argument(f"--{option.replace('_', '-')}", required=is_required, **OPTIONS[option])
        if option in choices:
            action.help = f"{action.help}: {', '.join(choices[option])}"
    options = vars(parser.parse_args(arguments))
    if "alone" in options and "against" in options:
        parser.error("--alone runs no peer, so it cannot be combined with --against")
    for option in options.keys() & choices:
        options[option] = " ".join(options[option]).replace(",", " ").split()
        if unknown := [word for word in options[option] if word not in choices[option]]:
            parser.error(f"--{option} does not know {', '.join(unknown)}; --help lists its words")
    return options


def main(arguments: Sequence[str]) -> int:
    if not arguments or arguments[0] not in BENCHMARKS:
        print("usage: python -m benchmarks NAME [--help] [OPTIONS], or make bench NAME=\n")
        for name, benchmark in BENCHMARKS.items():
            print(f"  {name:16}{benchmark.summary}")
        return 0 if not arguments or arguments[0] in ("help", "--help", "-h") else 2
    name, *rest = arguments
    options = parse_options(name, rest)
    # An installation has bytecode. With PYTHONDONTWRITEBYTECODE, a checkout would compile its modules at each start.
    for checkout in (REPOSITORY, *(options[key] for key in ("against", "checkout") if key in options)):
        compileall.compile_dir(Path(checkout, "kstore"), quiet=1)
    signal.signal(signal.SIGTERM, signal.default_int_handler)  # This also ends the brokers, and unmounts the volumes.
    return 1 if load(name).main(**options) else 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
