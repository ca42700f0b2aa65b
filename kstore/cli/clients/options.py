"""The options that say where a cluster is, and how to log in."""

import argparse
import os
from typing import TYPE_CHECKING, Any

from kstore.cli.clients.client_keys import ADDRESS_KEYS
from kstore.cli.terminal.errors import UsageError

if TYPE_CHECKING:
    from kstore.cli.clients.client_config import ClientProperties
    from kstore.cli.clients.librdkafka_file import LibrdkafkaFile


DEFAULT_BOOTSTRAP = "127.0.0.1:9092"
BOOTSTRAP_VARIABLE = "KSTORE_BOOTSTRAP_SERVER"
CONFIG_VARIABLE = "KSTORE_CLIENT_CONFIG"
DEFAULT_TIMEOUT = 10.0
# A dead leader is replaced when its ZooKeeper session has expired, after 18 s by default.
DEFAULT_FAILOVER_TIMEOUT = 60.0
# librdkafka's keys for the address, and the beginnings of its keys for TLS and logins.


class DefaultAddress(str):
    """An address that neither -b nor the environment has named."""


def add_connection(
    parser: argparse.ArgumentParser,
    *,
    uses_librdkafka: bool = False,
    outlasts_failover: bool = False,
    timeout: float | None = DEFAULT_TIMEOUT,
    timeout_help: str | None = None,
) -> None:
    """Adds the options for the connection. A command that `uses_librdkafka` accepts all its keys with -X.

    A command that `outlasts_failover` waits longer for a new leader, unless --timeout is given.
    """
    group = parser.add_argument_group("connection")
    group.add_argument(
        "-b",
        "--bootstrap-server",
        metavar="HOST:PORT",
        default=os.environ.get(BOOTSTRAP_VARIABLE, "").strip() or DefaultAddress(DEFAULT_BOOTSTRAP),
        help=(
            f"the address of a broker, or several separated by commas (default: ${BOOTSTRAP_VARIABLE}, then"
            f" bootstrap.servers from --config, then {DEFAULT_BOOTSTRAP})"
        ),
    )
    group.add_argument(
        "--timeout",
        type=seconds,
        default=timeout,
        metavar="S",
        help=timeout_help
        or f"seconds to wait for a broker (default: {timeout:g})"
        + (" and for a new leader (default: 60)" if outlasts_failover else ""),
        action=BothTimeouts if outlasts_failover else "store",
    )
    parser.set_defaults(
        failover_timeout=DEFAULT_FAILOVER_TIMEOUT if outlasts_failover else 0, uses_librdkafka=uses_librdkafka
    )
    group.add_argument(
        *(["--config"] if parser.get_default("config") is None else []),  # see TopicOrClientConfig
        "--command-config",
        dest="client_config",
        metavar="FILE",
        default=os.environ.get(CONFIG_VARIABLE) or None,
        help="a file with TLS and login settings, written for a Java client or for librdkafka (default:"
        f" ${CONFIG_VARIABLE})",
    )
    group.add_argument(
        "-X",
        dest="client_options",
        action="append",
        default=[],
        metavar="KEY=VALUE",
        help=f"set {'a librdkafka option' if uses_librdkafka else 'a TLS or login key of librdkafka'}, such as"
        " security.protocol=SSL",
    )


class BothTimeouts(argparse.Action):
    def __call__(self, parser: object, options: argparse.Namespace, value: Any, option: str | None = None) -> None:
        options.timeout = options.failover_timeout = value


class TopicOrClientConfig(argparse.Action):
    """`--config` of commands that configure topics: KEY=VALUE is for the topic, a file is for the connection."""

    def __call__(self, parser: object, options: argparse.Namespace, value: Any, option: str | None = None) -> None:
        if "=" not in value and os.path.exists(value):
            options.client_config = value
        else:
            options.config = [*options.config, value]


def seconds(text: str) -> float:
    value = float(text)
    if not 0 < value < 86_400:
        raise argparse.ArgumentTypeError(f"{text} is not in (0, 86400)")
    return value


def key_values(words: list[str], option: str) -> dict[str, str]:
    """`key=value` words as a dictionary. Raises UsageError."""
    values = {}
    for word in words:
        key, equals, value = word.partition("=")
        if not equals or not key:
            raise UsageError(f"{option} {word}: give KEY=VALUE")
        values[key] = value
    return values


def client_properties(
    options: argparse.Namespace, *, is_for_librdkafka: bool
) -> ClientProperties | LibrdkafkaFile | None:
    """The file of --config. It is read once, because reading prints remarks."""
    if options.client_config is not None and not hasattr(options, "client_properties"):
        from kstore.cli.clients.client_config import read_client_file

        options.client_properties = read_client_file(options.client_config, is_for_librdkafka=is_for_librdkafka)
    return getattr(options, "client_properties", None)


def bootstrap_of(options: argparse.Namespace) -> str:
    """-X wins, as it does within librdkafka."""
    own = key_values(getattr(options, "client_options", []), "-X")
    if named := next(filter(None, map(own.get, ADDRESS_KEYS)), None):
        return named
    if isinstance(options.bootstrap_server, DefaultAddress):
        properties = client_properties(options, is_for_librdkafka=False)
        if properties is not None and properties.bootstrap:
            return properties.bootstrap
    return str(options.bootstrap_server)
