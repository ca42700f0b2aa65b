"""Limits the rate of reassignments with the same configurations as kafka-reassign-partitions.sh (KIP-73)."""

import re
from collections.abc import Collection, Iterator, Sequence
from contextlib import contextmanager

from kstore.cli.admin.alter_configs import alter_broker, alter_topics
from kstore.cli.clients.cluster_client import ClusterClient
from kstore.cli.clients.pool import NoResponseError
from kstore.cli.clients.survey import Survey
from kstore.cli.inspection.configs import read_topic_configs
from kstore.cli.inspection.disks import read_disks
from kstore.cli.inspection.moves import list_moves
from kstore.cli.moves import log_dirs, stalls
from kstore.cli.moves.plan import Plan
from kstore.cli.moves.waiting import Deadline
from kstore.cli.terminal.errors import CommandError
from kstore.cli.terminal.output import warn

RATES = (*stalls.RATES, "replica.alter.log.dirs.io.max.bytes.per.second")
SOURCES, TARGETS = stalls.LISTS
UNTIL_REMOVED = "until you run `kstore topics reassign --unthrottle`"


@contextmanager
def throttling(
    client: ClusterClient, rate: int | None, plan: Plan, deadline: Deadline, *, covers_all_topics: bool = False
) -> Iterator[None]:
    """Afterwards the throttle stays only on topics that are still being moved, and a notice says so."""
    if rate is None:
        earlier = deadline.retry(lambda: throttled_topics(client))
        if earlier and (covers_all_topics or any(topic in earlier for topic, _ in plan.target)):
            warn(f"an earlier throttle slows the copying {UNTIL_REMOVED}")
        yield
        return

    def end_throttle() -> None:
        # An earlier run that was interrupted has left its throttle on the topics that have finished since.
        topics = {topic for topic, _ in (plan.moves if covers_all_topics else plan.target)}
        if unthrottle_finished(client, topics | throttled_topics(client) if covers_all_topics else topics):
            warn(f"the throttle stays {UNTIL_REMOVED}")

    try:
        set_throttle(client, rate, plan)
        yield
    except BaseException:
        with warning_of_throttle():
            end_throttle()
        raise
    deadline.retry(end_throttle)


@contextmanager
def warning_of_throttle() -> Iterator[None]:
    """Turns a failure to remove the throttle into a warning."""
    try:
        yield
    except CommandError as error:
        warn(f"a throttle may stay {UNTIL_REMOVED}: {error}")


def set_throttle(client: ClusterClient, rate: int, plan: Plan) -> None:
    """Each present replica may send, and each new one may fetch, `rate` bytes per second. Raises CommandError."""
    state = plan.state
    topics: dict[str, dict[str, list[str]]] = {topic: {SOURCES: [], TARGETS: []} for topic, _ in plan.moves}
    # The lists replace those of the topic's other running moves.
    for topic, number in sorted({*plan.moves, *state.running} & state.placement.keys()):
        if lists := topics.get(topic):
            lists[SOURCES] += [f"{number}:{broker}" for broker in state.original((topic, number))]
            lists[TARGETS] += [f"{number}:{broker}" for broker in sorted(plan.receivers((topic, number)))]
    _alter_brokers(client, str(rate))
    alter_topics(client, {name: {key: _list_of(each) for key, each in found.items()} for name, found in topics.items()})


def _list_of(replicas: Sequence[str]) -> str:
    """A value has at most 32,767 bytes. `*` is nearly the same, because replicas in sync are never held back."""
    text = ",".join(replicas)
    return text if len(text) < 2**15 else "*"


def remove_throttle(client: ClusterClient, topics: Collection[str], *, is_last: bool) -> None:
    """The rates of the brokers go with the last reassignment. Raises CommandError."""
    alter_topics(client, {name: dict.fromkeys((SOURCES, TARGETS)) for name in topics})
    if is_last:
        _alter_brokers(client, None)


def unthrottle_finished(client: ClusterClient, topics: set[str]) -> set[str]:
    """Removes the throttle of those `topics` that no longer move. Returns all topics that still move."""
    moving = moving_topics(client)
    remove_throttle(client, topics - moving, is_last=not moving)
    return moving


def moving_topics(client: ClusterClient) -> set[str]:
    directories = log_dirs.running_moves(read_disks(Survey(client, [])), None)
    return {topic for topic, _ in list_moves(client)} | {each.key[0] for each in directories}


def throttled_topics(client: ClusterClient) -> set[str]:
    return {topic for topic, _ in _throttle_lists(Survey(client))}


def throttled_brokers(survey: Survey) -> set[int]:
    """The brokers that the throttle of some topic names."""
    return {int(broker) for _, text in _throttle_lists(survey) for broker in re.findall(r":(\d+)", text)}


def _throttle_lists(survey: Survey) -> Iterator[tuple[str, str]]:
    for topic, rows in read_topic_configs(survey, sorted(survey.topics), [SOURCES, TARGETS]).items():
        yield from ((topic, row["value"] or "") for row in rows if row["source"] == "topic")


def _alter_brokers(client: ClusterClient, rate: str | None) -> None:
    for broker in client.metadata([]).brokers:
        try:
            alter_broker(client, broker.node_id, dict.fromkeys(RATES, rate))
        except NoResponseError as error:
            warn(f"the throttle of broker {broker.node_id} was not {'set' if rate else 'removed'}: {error}")
