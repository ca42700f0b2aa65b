"""The command `kstore-server`: reads the configuration, runs the broker until SIGTERM or SIGINT.

`kstore/cli/server.py` adds the options of `--ephemeral`, which needs higher layers.
"""

import argparse
import gc
import os
import signal
import sys
import threading
from collections.abc import Mapping, Sequence
from typing import TYPE_CHECKING

from kstore import __version__
from kstore.common.local_path import local_path
from kstore.errors import ConfigError, KstoreError
from kstore.server.config.config_keys import BACKUP, RESTORE_IF_EMPTY, durable_override, without_secrets
from kstore.server.config.safe_defaults import SAFE_DEFAULTS
from kstore.server.config.server_config import ServerConfig
from kstore.server.healing.settings import DEFAULT_SCRUB, ScrubSettings

if TYPE_CHECKING:
    from kstore.cluster.topic_changes import TopicSize

# After each system call the event loop waits this long for a thread that runs Python. The default is 5 ms. Only this
# program sets it, because the library and the fixtures run in their user's interpreter.
SWITCH_INTERVAL_S = 0.0002
# A limit such as `ulimit -d` counts the whole stack of each thread. The usual 8 MiB would take 160 MB of it.
STACK_BYTES = 2 * 1024 * 1024
DEFAULT_PORT = 9092


def new_parser() -> argparse.ArgumentParser:
    parser = argparse.ArgumentParser(
        prog="kstore-server",
        description="A broker that speaks Apache Kafka's protocol over its own log files.",
    )
    parser.add_argument("properties", nargs="?", metavar="server.properties", help="Kafka's configuration file")
    parser.add_argument(
        "--override",
        action="append",
        default=[],
        metavar="KEY=VALUE",
        help="set a key, overriding the file; repeatable",
    )
    parser.add_argument(
        "--from-environment", action="store_true", help="read KAFKA_* and CLUSTER_ID, as Kafka's container images do"
    )
    parser.add_argument(
        "--data-dir",
        type=local_path,
        metavar="DIR",
        help="the directory for the logs, if you give no configuration file",
    )
    parser.add_argument(
        "--port",
        type=int,
        help="the port on localhost, if no configuration file sets the listeners (default: 9092; 0 chooses a free one)",
    )
    parser.add_argument(
        "--durable",
        action=argparse.BooleanOptionalAction,
        help="acknowledge nothing before it is on the disk (the default); with --no-durable the broker flushes in the"
        " background as Kafka does, which is faster, but a power cut can lose acknowledged records",
    )
    parser.add_argument(
        "--backup",
        metavar="URL",
        help="keep a continuous backup at s3://bucket/prefix or file:///path, with a point every 5 s",
    )
    parser.add_argument(
        "--restore-if-empty",
        action="store_true",
        help="restore the backup if the directory is empty, unless the backup's broker is still running",
    )
    parser.add_argument(
        "--metrics-port",
        type=metrics_address,
        metavar="[HOST:]PORT",
        help="serve /metrics (Prometheus), /healthz, /readyz and /syncedz on this port; the host defaults to localhost",
    )
    parser.add_argument(
        "--create-topic",
        type=topic_with_size,
        action="append",
        default=[],
        metavar="NAME[:PARTITIONS[:REPLICAS]]",
        help="create this topic at startup, unless it exists; repeatable",
    )
    parser.add_argument(
        "--scrub-rate",
        type=scrub_rate,
        metavar="SIZE",
        help="check stored data for damage at this rate per second and directory (default: 4MiB); 0 turns that off",
    )
    parser.add_argument(
        "--scrub-interval",
        type=scrub_interval_ms,
        metavar="TIME",
        help="how often to start that check (default: 7d); SIGUSR1 starts one now",
    )
    parser.add_argument(
        "--check",
        action="store_true",
        help="print the configuration, and check it with its files and directories, without starting the broker",
    )
    parser.add_argument("--version", action="version", version=f"kstore-server {__version__}")
    return parser


def parse_arguments(
    arguments: Sequence[str] | None, parser: argparse.ArgumentParser | None = None
) -> argparse.Namespace:
    parser = parser or new_parser()
    options = parser.parse_args(arguments)
    if options.backup == "":
        parser.error("--backup needs an address, such as s3://bucket/prefix")
    if options.from_environment:
        if options.data_dir is not None or options.port is not None:
            parser.error("with --from-environment, KAFKA_LOG_DIRS and KAFKA_LISTENERS replace --data-dir and --port")
    elif (options.properties is None) == (options.data_dir is None):
        parser.error("give either a server.properties or --data-dir")
    return options


def metrics_address(text: str) -> tuple[str, int]:
    """The host and port that `--metrics-port` names. Raises argparse.ArgumentTypeError."""
    host, _, port = text.rpartition(":")
    if not port.isascii() or not port.isdigit() or int(port) > 65535:
        raise argparse.ArgumentTypeError(f"{text!r} is not PORT or HOST:PORT with a port from 0 to 65535")
    return host.strip("[]") or "localhost", int(port)


def scrub_rate(text: str) -> int:
    from kstore.common.rate_argument import parse_rate

    return 0 if text in ("0", "off") else parse_rate(text, "; 0 turns the scrub off")


def scrub_interval_ms(text: str) -> int:
    from kstore.common.units import duration_ms_of

    if (interval_ms := duration_ms_of(text) or 0) < 1000:
        raise argparse.ArgumentTypeError(f"{text!r} is not a time of at least a second, such as 12h or 7d")
    return interval_ms


def scrub_settings(options: argparse.Namespace) -> ScrubSettings:
    rate = DEFAULT_SCRUB.rate if options.scrub_rate is None else options.scrub_rate
    return ScrubSettings(rate, options.scrub_interval or DEFAULT_SCRUB.interval_ms)


def topic_with_size(text: str) -> tuple[str, TopicSize]:
    """Raises argparse.ArgumentTypeError."""
    # Imported only with --create-topic, so that a mistyped option gets its error at once.
    from kstore.cluster.topic_changes import TopicSize
    from kstore.cluster.topic_names import validate_topic_name
    from kstore.model import INTERNAL_TOPICS

    name, *counts = text.split(":")
    try:
        validate_topic_name(name)
    except KstoreError as error:
        raise argparse.ArgumentTypeError(str(error)) from None
    if name in INTERNAL_TOPICS:
        raise argparse.ArgumentTypeError(f"{name} is an internal topic")
    if len(counts) > 2 or not all(each.isascii() and each.isdigit() and 0 < int(each) < 2**15 for each in counts):
        raise argparse.ArgumentTypeError(f"{text!r} is not NAME[:PARTITIONS[:REPLICAS]] with numbers from 1 to 32767")
    return name, TopicSize(*map(int, counts))


def overrides_of(options: argparse.Namespace) -> list[str]:
    """The `key=value` settings of the command line. The options that stand for a key win over `--override`."""
    backup = [] if options.backup is None else [f"{BACKUP.name}={options.backup}"]
    restore = [f"{RESTORE_IF_EMPTY.name}=true"] if options.restore_if_empty else []
    return [*options.override, *durable_override(options.durable), *backup, *restore]


def load_config(options: argparse.Namespace, environment: Mapping[str, str] = os.environ) -> ServerConfig:
    overrides = overrides_of(options)
    if options.from_environment:
        from kstore.server.config.environment.loading import config_from_environment

        config = config_from_environment(environment, options.properties, overrides)
    elif options.properties is not None:
        config = ServerConfig.from_file(options.properties, overrides, port=options.port)
    else:
        config = ServerConfig.from_arguments(options.data_dir, port_of(options), overrides)
    config.require_listeners_for(config.controller_hosts())
    return config


def port_of(options: argparse.Namespace) -> int:
    return DEFAULT_PORT if options.port is None else int(options.port)


def print_check(config: ServerConfig) -> None:
    """Prints the values as they were read, without secrets, and then the remarks on them."""
    values = without_secrets({entry.key: entry.value.strip() for entry in config.properties})
    encoding = getattr(sys.stdout, "encoding", None) or "utf-8"  # standard output may be closed
    for key, value in sorted(values.items()):
        line = f"{key}={value if value.isprintable() else repr(value)}"
        print(line.encode(encoding, "backslashreplace").decode(encoding), flush=True)
    for name, value in config.safe_defaults.items():
        row = SAFE_DEFAULTS[name]
        print(f"# {name}: the default is {value} instead of Kafka's {row.kafkas_value}. {row.meaning}.")
    for remark in (*config.warnings, *config.notes):
        print(f"kstore-server: {remark}", file=sys.stderr)


def run_check(config: ServerConfig, options: argparse.Namespace) -> int:
    """Returns the exit status that the start would have, if it fails."""
    from kstore.server.check import check_start

    print_check(config)
    try:
        check_start(config, options.metrics_port, dict(options.create_topic))
    except (KstoreError, OSError) as error:
        print(f"kstore-server: {error}", file=sys.stderr)
        return 1
    print("the configuration is valid")
    return 0


def open_standard_streams() -> None:
    """Opens /dev/null for each of descriptors 0 to 2 that is closed.

    The next file would get the descriptor: a log would hold what libraries write to standard error.
    """
    for descriptor in range(3):
        try:
            os.fstat(descriptor)
        except OSError:
            os.open(os.devnull, os.O_RDWR)


def main(arguments: Sequence[str] | None = None) -> int:
    return run_broker(parse_arguments(arguments))


def drop_unwritable_output() -> None:
    """Python would change the exit status to 120 if it cannot flush, for example because the terminal was closed."""
    for stream in filter(None, (sys.stdout, sys.stderr)):
        try:
            stream.flush()
        except OSError:
            os.dup2(os.open(os.devnull, os.O_WRONLY), stream.fileno())


def run_broker(options: argparse.Namespace) -> int:
    """Returns the exit status."""
    open_standard_streams()
    if os.getpid() == 1:
        # The kernel drops a signal for process 1 that has no handler, and the broker has its own only when it is ready.
        signal.signal(signal.SIGTERM, lambda number, _frame: os._exit(128 + number))
    try:
        config = load_config(options)
    except (ConfigError, OSError) as error:
        print(f"kstore-server: {error}", file=sys.stderr)
        return 2
    if options.check:
        return run_check(config, options)
    signal.signal(signal.SIGUSR1, signal.SIG_IGN)  # until it starts a scrub
    gc.disable()  # The collector would search the objects of the modules again and again.
    # Imported after the options are checked, so that a mistyped option gets its error at once.
    from kstore.server.app import run

    gc.freeze()  # until the logs are loaded
    gc.enable()
    sys.setswitchinterval(SWITCH_INTERVAL_S)
    threading.stack_size(STACK_BYTES)
    if config.remote_store is not None:
        from kstore._native.system import calls

        calls.share_freed_memory()
    try:
        topics, scrub = dict(options.create_topic), scrub_settings(options)
        run(config, options.metrics_port, topics, scrub)
    except (KstoreError, OSError) as error:
        print(f"kstore-server: {error}", file=sys.stderr)
        return 1
    drop_unwritable_output()
    return 0


if __name__ == "__main__":
    sys.exit(main())
