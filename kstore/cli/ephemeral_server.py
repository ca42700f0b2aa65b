"""`kstore-server --ephemeral`: brokers for tests in any language, until a signal comes or the parent process ends."""

import argparse
import contextlib
import json
import logging
import os
import signal
import sys

from kstore.errors import KstoreError
from kstore.server.app import configure_logging
from kstore.server.config.properties_file import parse_overrides
from kstore.server.descriptors import raise_descriptor_limit
from kstore.server.main import open_standard_streams
from kstore.testing.control_api import ControlServer
from kstore.testing.ephemeral import Ephemeral, EphemeralBroker, EphemeralCluster
from kstore.testing.node import LOOPBACK

# The parent is polled, because PR_SET_PDEATHSIG already fires when the parent's thread ends, as in Java and Go.
CHECK_INTERVAL_S = 0.1


def run_ephemeral(options: argparse.Namespace, parent_pid: int) -> int:
    """Returns the exit status."""
    open_standard_streams()
    configure_logging()
    logging.getLogger().setLevel(logging.WARNING)  # the parent may never read the pipe
    raise_descriptor_limit()
    signals: list[int] = []
    for number in (signal.SIGTERM, signal.SIGINT, signal.SIGHUP):
        signal.signal(number, lambda received, _frame: signals.append(received))
    try:
        with (
            contextlib.closing(_open(options)) as brokers,
            ControlServer(brokers, options.control_port or 0) as control,
        ):
            for name, size in dict(options.create_topic).items():
                brokers.create_topic(name, partitions=size.partitions, replicas=size.replication_factor)
            addresses = {"bootstrap_servers": brokers.bootstrap_servers, "brokers": brokers.brokers}
            print(json.dumps({**addresses, "control_url": control.url, "pid": os.getpid()}), flush=True)
            control.timeout = CHECK_INTERVAL_S
            while not signals and os.getppid() == parent_pid:
                control.handle_request()
            control.commands.lock.acquire()  # waits for a running call, and lets no other begin
    except (KstoreError, ValueError, OSError) as error:
        print(f"kstore-server: {error}", file=sys.stderr)
        return 1 if isinstance(error, OSError) else 2
    return 0


def _open(options: argparse.Namespace) -> Ephemeral:
    config = {"listeners": f"PLAINTEXT://{LOOPBACK}:{options.port}"}
    config |= {each.key: each.value for each in parse_overrides(tuple(options.override))}
    if options.brokers is None:
        return EphemeralBroker(config=config, as_version=options.as_version)
    return EphemeralCluster(options.brokers, config=config, as_version=options.as_version)
