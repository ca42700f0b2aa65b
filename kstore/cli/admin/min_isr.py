"""The `min.insync.replicas` of topics, and a warning if a topic has fewer replicas than that."""

from collections.abc import Sequence
from contextlib import suppress
from typing import TYPE_CHECKING

from kstore.cli.terminal.errors import CommandError
from kstore.cli.terminal.output import count_text, warn

if TYPE_CHECKING:
    from kstore.cli.clients.pool import Pool

MIN_ISR = "min.insync.replicas"


def check_min_isr(pool: Pool, topics: Sequence[str], given: str | None, replicas: int | None = None) -> None:
    """Asks for the values that the command has not given. It warns of nothing that it cannot find out."""
    from kstore.cli.inspection.configs import read_values

    if not topics:
        return  # The broker may have refused `given`.
    with suppress(CommandError):
        values = read_values(pool, topics, [MIN_ISR]) if given is None else {each: {MIN_ISR: given} for each in topics}
        for topic, own in values.items():
            if (min_isr := int(own.get(MIN_ISR, 1))) > 1:
                warn_of_min_isr(topic, min_isr, replicas or _replicas_of(pool, topic))


def _replicas_of(pool: Pool, topic: str) -> int:
    return min((len(each.replica_nodes) for each in pool.metadata([topic]).topics[0].partitions), default=0)


def warn_of_min_isr(topic: str, min_isr: int, replicas: int) -> None:
    if 0 < replicas < min_isr:
        warn(
            f"{topic}: {MIN_ISR}={min_isr} is above its {count_text(replicas, 'replica')}, so it acts as {replicas}."
            " Producers with acks=all are refused whenever a replica is down"
        )
