"""`kstore cluster after-restore`: the step between the restore of ZooKeeper's data and the start of the brokers."""

import argparse
import os
import time
from collections.abc import Iterable

from kstore.cli.terminal.arguments import Commands, add_command
from kstore.cli.terminal.errors import UsageError
from kstore.cli.terminal.output import count_text

TIMEOUT_S = 30.0
# The clocks of ZooKeeper and of a file server may be this far ahead of ours.
CLOCK_SKEW_S = 60

DESCRIPTION = """\
Run this after restoring ZooKeeper's data from a backup, while all brokers are stopped. It raises the
leader epochs and producer ids above any that the brokers have used since the backup. When the brokers
start, each partition waits for all its replicas, and the replica with the longest log becomes the leader.
With tiered storage, it also names the topics whose restored settings differ from those of their archives.
"""


def add_after_restore(group: Commands) -> None:
    parser = add_command(
        group,
        "after-restore",
        run,
        summary="prepare a restored ZooKeeper backup before the brokers start",
        description=DESCRIPTION,
        examples="kstore cluster after-restore --server-config /etc/kstore/server.properties",
    )
    parser.add_argument("--server-config", required=True, metavar="FILE", help="the server.properties of a broker")
    parser.add_argument(
        "--trust-clock", action="store_true", help="continue even if ZooKeeper or log.dirs has times in the future"
    )


def run(options: argparse.Namespace) -> int:
    from kstore.cli.clients.zookeeper import in_session_of_broker, read_server_config
    from kstore.cluster.zk.restore import last_change_ms, mark_restored

    config = read_server_config(options.server_config)
    if not config.zookeeper_connect:
        raise UsageError(f"{options.server_config} has no zookeeper.connect; a standalone broker needs no such step")
    if not options.trust_clock:
        _check_clock(in_session_of_broker(last_change_ms, config, TIMEOUT_S), config.log_dirs)
    count = in_session_of_broker(
        lambda session: mark_restored(session, now_ms=time.time_ns() // 1_000_000), config, TIMEOUT_S
    )
    if (remote := config.remote_store) is not None:
        from kstore.cli.commands.cluster.restored_settings import compare_with_archives

        in_session_of_broker(lambda session: compare_with_archives(session, config, remote), config, TIMEOUT_S)
    print(f"raised the leader epochs of {count_text(count, 'partition')}; start all brokers now")
    return 0


def _check_clock(zookeeper_ms: int, log_dirs: Iterable[str]) -> None:
    """The new epochs and producer ids come from the clock. A log directory changes with each checkpoint, so it shows
    when its broker last ran. Raises UsageError."""
    changed_s = {path: os.path.getmtime(path) for path in log_dirs if os.path.isdir(path)}
    changed_s["ZooKeeper's data"] = zookeeper_ms / 1000
    newest = max(changed_s, key=changed_s.__getitem__)
    if (behind_s := changed_s[newest] - time.time()) > CLOCK_SKEW_S:
        raise UsageError(
            f"this machine's clock is {behind_s:.0f} s before the last change of {newest}, so leader epochs and"
            " producer ids could be used twice. Correct the clock. If it is right, add --trust-clock"
        )
