"""The content of each page, from the monitor's last figures. Only a configuration needs a request."""

from kstore.cli.clients.pool import Pool
from kstore.cli.clients.survey import Survey
from kstore.cli.console import arguments
from kstore.cli.inspection import safety
from kstore.cli.inspection.configs import read_broker_config, read_topic_configs
from kstore.cli.inspection.monitor import Figures, Monitor
from kstore.cli.inspection.topics import partition_row
from kstore.cli.terminal.errors import CommandError
from kstore.model import JsonObject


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
        group.row(figures.bounds, name)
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


def groups(_monitor: Monitor, figures: Figures, _name: str) -> JsonObject:
    return {
        "groups": list(figures.group_rows.values()),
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
    return figures.group_rows[name] | {
        "coordinator": found.coordinator,
        "member_rows": members,
        "rows": found.partition_rows(figures.bounds),
        "transactions": [each for each in figures.transactions if (each["topic"], each["partition"]) in own],
        "history": monitor.history.points(("group", name)),
    }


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
