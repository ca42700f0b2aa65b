"""`kstore-server --ephemeral`: brokers for tests in any language, until a signal comes or the parent process ends."""

import argparse
import contextlib
import json
import logging
import os
import signal
import sys

from kstore.errors import KstoreError, TopicAlreadyExistsError
from kstore.server.config.properties_file import parse_overrides
from kstore.server.descriptors import raise_descriptor_limit
from kstore.server.main import open_standard_streams, overrides_of, port_of
from kstore.server.metrics.log_lines import configure_logging
from kstore.testing.ephemeral import Ephemeral, EphemeralBroker, EphemeralCluster
from kstore.testing.settings import LOOPBACK
from kstore.testing.web.listener import listen, url_of

# The parent is polled, because PR_SET_PDEATHSIG already fires when the parent's thread ends, as in Java and Go.
CHECK_INTERVAL_S = 0.1
RESET_RETRIES = 5
PARENT_ENDED = "kstore-server: stopped because the parent process has ended; --outlive-parent keeps it running"


def run_ephemeral(options: argparse.Namespace, parent_pid: int) -> int:
    """Returns the exit status."""
    open_standard_streams()
    configure_logging()
    logging.getLogger().setLevel(logging.WARNING)  # the parent may never read the pipe
    raise_descriptor_limit()
    signals: list[int] = []
    for number in (signal.SIGTERM, signal.SIGINT, signal.SIGHUP):
        signal.signal(number, lambda received, _frame: signals.append(received))
    if options.outlive_parent:
        signal.signal(signal.SIGHUP, signal.SIG_IGN)  # the end of the parent's terminal sends it
    try:
        with contextlib.closing(_open(options)) as brokers:
            topics = _FirstTopics(brokers, options)
            with listen("the control API", options.control_port or 0) as listener:
                addresses = {"bootstrap_servers": brokers.bootstrap_servers, "brokers": brokers.brokers}
                print(json.dumps({**addresses, "control_url": url_of(listener), "pid": os.getpid()}), flush=True)
                # Imported only now, so that the parent does not wait for werkzeug.
                from kstore.testing.control_api import Commands
                from kstore.testing.web.json_server import json_server

                commands = Commands(brokers, topics.reset)
                with json_server(listener, commands.respond) as control:
                    control.timeout = CHECK_INTERVAL_S
                    while not signals and (options.outlive_parent or os.getppid() == parent_pid):
                        control.handle_request()
                    commands.lock.acquire()  # waits for a running call, and lets no other begin
    except (KstoreError, ValueError, OSError) as error:
        print(f"kstore-server: {error}", file=sys.stderr)
        return 1 if isinstance(error, OSError) else 2
    if not signals:
        with contextlib.suppress(OSError):  # the parent may have been the reader
            print(PARENT_ENDED, file=sys.stderr)
    return 0


class _FirstTopics:
    """Creates the topics of `--create-topic`, at once and after each reset."""

    def __init__(self, brokers: Ephemeral, options: argparse.Namespace) -> None:
        self._brokers = brokers
        self._sizes = dict(options.create_topic)
        self._create()

    def reset(self) -> None:
        for retries_left in range(RESET_RETRIES, -1, -1):
            self._brokers.reset()
            try:
                self._create()
                return
            except TopicAlreadyExistsError:  # a running client has just created it, with the default size
                if not retries_left:
                    raise

    def _create(self) -> None:
        for name, size in self._sizes.items():
            self._brokers.create_topic(name, partitions=size.partitions, replicas=size.replication_factor)


def _open(options: argparse.Namespace) -> Ephemeral:
    config = {"listeners": f"PLAINTEXT://{LOOPBACK}:{port_of(options)}"}
    config |= {each.key: each.value for each in parse_overrides(tuple(overrides_of(options)))}
    if options.brokers is None:
        return EphemeralBroker(config=config, as_version=options.as_version)
    return EphemeralCluster(options.brokers, config=config, as_version=options.as_version)
