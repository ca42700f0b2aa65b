"""Kafka's scripts in the image, for health checks and set-up steps. The first argument is the name of the script.

Any other form fails, and names the command of `kstore` for it. The exit status of each failure is 1, as in Kafka.
"""

import argparse
import re
import signal
import sys
import time
from collections.abc import Sequence
from typing import NoReturn

from kstore.cli.clients.options import DEFAULT_TIMEOUT
from kstore.cli.clients.pool import NoResponseError, Pool
from kstore.cli.container import topics_script
from kstore.cli.terminal.errors import FAILED, CommandError, UsageError
from kstore.cli.terminal.output import one_line, warn
from kstore.cli.terminal.streams import CLOSED_OUTPUT, tolerant_stdout
from kstore.protocol.api_keys import api_name
from kstore.protocol.messages.api_versions import ApiVersionsRequest

COUNTERPARTS = {
    "kafka-acls": "`kstore acls`",
    "kafka-broker-api-versions": "`kstore cluster status`",
    "kafka-cluster": "`kstore cluster`",
    "kafka-configs": "`kstore topics alter`, `kstore users` or `kstore quotas`",
    "kafka-console-consumer": "`kstore consume`",
    "kafka-console-producer": "`kstore produce`",
    "kafka-consumer-groups": "`kstore groups`",
    "kafka-topics": "`kstore topics`",
}
# Set-up steps start together with the broker, and rely on the default.api.timeout.ms of Kafka's tools.
WAIT_S = 60
RETRY_S = 0.2


class ScriptParser(argparse.ArgumentParser):
    def error(self, message: str) -> NoReturn:
        raise UsageError(f"{message}; this image supports only part of Kafka's scripts; use {COUNTERPARTS[self.prog]}")

    def exit(self, status: int = 0, message: str | None = None) -> NoReturn:
        """After the help. Only kafka-cluster.sh counts that as a success."""
        super().exit(status if self.prog == "kafka-cluster" else FAILED, message)


def print_cluster_id(pool: Pool, _options: argparse.Namespace) -> None:
    print(f"Cluster ID: {pool.metadata([]).cluster_id}")


def print_api_versions(pool: Pool, _options: argparse.Namespace) -> None:
    for broker in pool.metadata([]).brokers:
        address = pool.known[broker.node_id]
        heading = f"{address} (id: {broker.node_id} rack: {broker.rack or 'null'}) ->"
        try:
            apis = pool.ask(address, ApiVersionsRequest(), range(1)).api_keys
        except NoResponseError as error:
            # Kafka's tool succeeds too. The advertised port often exists only outside the container.
            print(f"{heading} ERROR: {error}")
            continue
        lines = []
        for api in sorted(apis, key=lambda each: each.api_key):
            versions = " to ".join(map(str, sorted({api.min_version, api.max_version})))
            lines.append(f"\t{api_name(api.api_key)}({api.api_key}): {versions} [usable: {api.max_version}]")
        print(f"{heading} (", ",\n".join(lines), ")", sep="\n")


SCRIPTS = {
    "kafka-broker-api-versions": print_api_versions,
    "kafka-cluster": print_cluster_id,
    "kafka-topics": topics_script.run,
}


def parse(script: str, arguments: Sequence[str]) -> argparse.Namespace:
    """Raises UsageError."""
    parser = ScriptParser(prog=script, allow_abbrev=False)
    if script not in SCRIPTS:
        parser.error("not supported")
    address, config = ["--bootstrap-server"], ["--command-config"]
    if script == "kafka-cluster":
        parser.add_argument("command", choices=["cluster-id"])
        address, config = [*address, "-b"], [*config, "--config", "-c"]
    parser.add_argument(*address, required=True, type=with_hosts, metavar="HOST:PORT")
    parser.add_argument(*config, dest="client_config", metavar="FILE")
    parser.set_defaults(timeout=DEFAULT_TIMEOUT)
    if script == "kafka-topics":
        topics_script.add_options(parser)
    # Kafka's parser also takes a long option with one dash, such as -topic.
    known = parser._option_string_actions
    words = [f"-{each}" if f"-{each}".partition("=")[0] in known else each for each in arguments]
    options, others = parser.parse_known_args(words)
    # Kafka's kafka-topics.sh ignores words that are not options, such as the value in `--if-not-exists true`.
    if others and (script != "kafka-topics" or any(each.startswith("-") for each in others)):
        parser.error(f"unrecognized arguments: {' '.join(others)}")
    if others:
        warn(f"these words are not options, and have no effect: {' '.join(others)}")
    if script == "kafka-topics":
        topics_script.check_options(parser, options)
    return options


def with_hosts(bootstrap: str) -> str:
    """Java reads `:9092` as localhost."""
    return re.sub(r"(^|,):(?=\d)", r"\1localhost:", bootstrap)


def wait_for_broker(pool: Pool) -> None:
    deadline = time.monotonic() + WAIT_S
    while True:
        try:
            if pool.metadata([]).brokers:
                return
            raise NoResponseError(f"{pool.bootstrap} knows no live broker")
        except NoResponseError:
            if time.monotonic() >= deadline:
                raise
        time.sleep(RETRY_S)


def main(name: str, arguments: Sequence[str]) -> int:
    script = name.removesuffix(".sh")
    try:
        options = parse(script, arguments)
        if sys.stdout is None:
            raise CommandError(CLOSED_OUTPUT)
        with tolerant_stdout() as output, Pool.from_options(options) as pool:
            wait_for_broker(pool)
            SCRIPTS[script](pool, options)
    except CommandError as error:
        print(one_line(f"{name}: {error}"), file=sys.stderr)
        return FAILED
    except KeyboardInterrupt:
        return 128 + signal.SIGINT
    return FAILED if output.has_failed else 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1], sys.argv[2:]))
