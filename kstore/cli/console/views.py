"""The content of each page, from the monitor's last figures. Only configurations and ages need a request."""

from itertools import pairwise

from kstore.cli.clients.pool import Pool
from kstore.cli.clients.survey import Survey
from kstore.cli.console import arguments
from kstore.cli.inspection import safety
from kstore.cli.inspection.configs import read_broker_config, read_topic_configs
from kstore.cli.inspection.group_times import read_lag_ages_ms
from kstore.cli.inspection.monitor import Figures, Monitor
from kstore.cli.inspection.topics import partition_row
from kstore.cli.terminal.errors import CommandError
from kstore.cli.terminal.places import by_topic
from kstore.model import JsonObject
from kstore.protocol.problem_kinds import ProblemKind

# A lag that has not fallen for so long is no longer falling. Consumers commit every 5 s by default.
RECENT_S = 12


class NotFoundError(CommandError):
    pass


def overview(monitor: Monitor, figures: Figures, _name: str) -> JsonObject:
    found = figures.overview()
    found["brokers"] = [_broker_row(monitor, figures, row) for row in found["brokers"]]
    return found | {
        "rate_history": monitor.history.points(("rate", "")),
        "lag_history": monitor.history.points(("lag", "")),
    }


def topics(_monitor: Monitor, figures: Figures, _name: str) -> JsonObject:
    return {"topics": sorted(figures.topics.values(), key=lambda row: not row["offline"])}


def topic(monitor: Monitor, figures: Figures, name: str) -> JsonObject:
    if name not in figures.topics:
        raise NotFoundError(f"There is no topic {name}.")
    rows = [
        partition_row(each, figures.bounds) | {"size": figures.sizes.get((name, each.number)), "copying": each.copying}
        for each in sorted(figures.partitions[name], key=lambda each: each.leader is not None)
    ]
    readers = [
        group.row(figures.bounds, name) | {"failing": _failing_records(figures, group.name, name)}
        for group in figures.groups.values()
        if any(key[0] == name for key in group.partitions)
    ]
    return figures.topics[name] | {
        "rows": rows,
        "groups": readers,
        "has_all_groups": figures.has_all_groups,
        "transactions": [each for each in figures.transactions if each["topic"] == name],
        "history": monitor.history.points(("rate", name)),
    }


def groups(monitor: Monitor, figures: Figures, _name: str) -> JsonObject:
    return {
        "groups": [_group_row(monitor, figures, name) for name in figures.group_rows],
        "has_all_groups": figures.has_all_groups,
        "transactions": figures.transactions,
    }


def group(monitor: Monitor, figures: Figures, name: str) -> JsonObject:
    if name not in figures.groups:
        doubt = f"The group {name} is unknown, because not all groups can be listed now."
        raise NotFoundError(f"There is no group {name}." if figures.has_all_groups else doubt)
    found = figures.groups[name]
    members = [
        each._asdict() | {"partitions": [f"{topic}-{number}" for topic, number in sorted(each.partitions)]}
        for each in found.members or ()
    ]
    own = set(found.partitions)
    return _group_row(monitor, figures, name) | {
        "coordinator": found.coordinator,
        "member_rows": members,
        "rows": found.partition_rows(figures.bounds),
        "transactions": [each for each in figures.transactions if (each["topic"], each["partition"]) in own],
        "history": monitor.history.points(("group", name)),
    }


def _group_row(monitor: Monitor, figures: Figures, name: str) -> JsonObject:
    row = figures.group_rows[name]
    return row | {"trend": _present_trend(monitor, row), "failing": _failing_records(figures, name)}


def _present_trend(monitor: Monitor, row: JsonObject) -> float | None:
    """The trend of the last minute, unless the group has stopped since. One without members has stopped at once."""
    trend: float | None = row["trend"]
    if trend is None or trend >= 0:
        return trend
    points = zip(*monitor.history.points(("group", row["group"])), strict=True)
    known = [(time_s, lag) for time_s, lag in points if time_s is not None and lag is not None]
    recent: list[tuple[float, float]] = [
        each for each in known[:-2] if row["members"] and each[0] >= known[-1][0] - RECENT_S
    ] + known[-2:]
    if len(recent) < 2 or any(later < earlier for (_, earlier), (_, later) in pairwise(recent)):
        return trend
    return (recent[-1][1] - recent[0][1]) / (recent[-1][0] - recent[0][0])


def _failing_records(figures: Figures, group: str, topic: str | None = None) -> list[JsonObject]:
    """The problems that brokers report of a share group, one for each record. Only their detail names the group."""
    prefix, problems = f"share group {group!r:.200}: ", figures.status.problems
    found = {
        row["place"]: row | {"reason": row["detail"].removeprefix(prefix)}
        for row in (problems.rows if problems else ())
        if row["kind"] == ProblemKind.HELD_SHARE_GROUP and (row["detail"] or "").startswith(prefix)
    }
    return [row for row in found.values() if topic in (None, row["topic"])]


def lag_ages(monitor: Monitor, pool: Pool, body: JsonObject) -> JsonObject:
    """[topic, partition, milliseconds] for the first unfinished record of each partition, as in `groups describe`."""
    figures, name = monitor.figures, arguments.text(body, "group")
    if figures is None or (found := figures.groups.get(name)) is None:
        raise NotFoundError(f"There is no group {name}.")
    bounds, committed = figures.bounds, found.committed or {}
    behind = {key: bounds[key].within(committed.get(key, 0)) for key in found.partitions if found.lag_of(key, bounds)}
    ages = read_lag_ages_ms(Survey(pool, list(by_topic(behind))), behind) if behind else {}
    return {"ages": [[*key, age_ms] for key, age_ms in ages.items()]}


def broker(monitor: Monitor, figures: Figures, name: str) -> JsonObject:
    for row in figures.status.brokers:
        if str(row["broker"]) == name:
            return _broker_row(monitor, figures, row)
    raise NotFoundError(f"There is no broker {name}.")


def _broker_row(monitor: Monitor, figures: Figures, row: JsonObject) -> JsonObject:
    if monitor.error is not None:
        return row | {"alive": False, "troubles": []}
    status, troubles = figures.status, []
    if status.problems is not None and row["alive"]:
        troubles = status.problems.troubles_of(row["broker"], status.controller)
    return row | {"troubles": troubles}


def configuration(pool: Pool, body: JsonObject) -> JsonObject:
    if (broker_id := arguments.optional(body, "broker", int)) is None:
        name = arguments.text(body, "topic")
        survey = Survey(pool, [name])
        rows = _known(read_topic_configs(survey, [name]).get(name), "on the topic")
        return {"configs": rows, "safety": safety.describe_topic(survey, name, rows)}
    survey = Survey(pool)
    rows = _known(read_broker_config(survey, broker_id), "on the cluster")
    return {"configs": rows, "safety": safety.describe_broker(survey, broker_id, rows)}


def _known(rows: list[JsonObject] | None, place: str) -> list[JsonObject]:
    if rows is None:
        raise CommandError(f"it needs a running broker, and the permission DescribeConfigs {place}")
    return rows


PAGES = {each.__name__: each for each in (overview, topics, topic, groups, group, broker)}
