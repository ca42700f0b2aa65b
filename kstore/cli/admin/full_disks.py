"""Tells the user if a deletion or a lower limit has left a disk full, and what would free it."""

import time
from contextlib import suppress
from typing import TYPE_CHECKING

from kstore.cli.terminal.errors import CommandError
from kstore.cli.terminal.output import brokers_text, one_line, warn
from kstore.protocol.problem_kinds import ProblemKind

if TYPE_CHECKING:
    from kstore.cli.clients.cluster_client import ClusterClient

# A broker needs about two seconds to delete the segments of a full disk, and to measure its space again.
WAIT_S = 5.0
POLL_S = 0.25


def may_free_space(key: str) -> bool:
    """True for a key of topics or brokers that decides which records are kept."""
    return key.removeprefix("log.").removeprefix("local.").startswith(("retention.", "cleanup.policy"))


def warn_if_still_full(client: ClusterClient) -> None:
    """Waits briefly while a disk is full, and then warns of each one that still is.

    It warns of nothing that it cannot find out, because the change itself has succeeded.
    """
    from kstore.cli.clients.survey import Survey, short_timeout
    from kstore.cli.inspection.problems import read_problems

    deadline_s = time.monotonic() + WAIT_S
    with suppress(CommandError), short_timeout(client):
        survey = Survey(client, [])
        while full := [row for row in read_problems(survey).rows if row["kind"] == ProblemKind.FULL_DISK]:
            if time.monotonic() >= deadline_s:
                break
            time.sleep(POLL_S)
        for row in full:
            advice = row["detail"] or "Enlarge it, or delete files that do not belong to the broker"
            warn(one_line(f"{row['log_dir']} on {brokers_text(row['brokers'])} is still full. {advice}"))
