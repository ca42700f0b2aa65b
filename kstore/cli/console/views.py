"""The content of each page, from the monitor's last figures. Only a configuration needs a request."""

from kstore.cli.clients.pool import Pool
from kstore.cli.clients.survey import Survey
from kstore.cli.console import arguments
from kstore.cli.inspection.configs import read_broker_config, read_topic_configs
from kstore.cli.inspection.monitor import Figures, Monitor
from kstore.cli.inspection.topics import partition_row
from kstore.cli.terminal.errors import CommandError
from kstore.model import JsonObject


class NotFoundError(CommandError):
    pass


def overview(monitor: Monitor, figures: Figures, _name: str) -> JsonObject:
    found = figures.overview()
    if monitor.error is not None:
        found["brokers"] = [row | {"alive": False} for row in found["brokers"]]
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
        "transactions": [each for each in figures.transactions if each["topic"] == name],
        "history": monitor.history.points(("rate", name)),
    }


def groups(_monitor: Monitor, figures: Figures, _name: str) -> JsonObject:
    return {"groups": list(figures.group_rows.values()), "transactions": figures.transactions}


def group(monitor: Monitor, figures: Figures, name: str) -> JsonObject:
    if name not in figures.groups:
        raise NotFoundError(f"There is no group {name}.")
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
            return row | {"alive": row["alive"] and monitor.error is None}
    raise NotFoundError(f"There is no broker {name}.")


def configuration(pool: Pool, body: JsonObject) -> JsonObject:
    if (broker_id := arguments.optional(body, "broker", int)) is None:
        name = arguments.text(body, "topic")
        rows, needs = read_topic_configs(Survey(pool, [name]), [name]).get(name), "on the topic"
    else:
        rows, needs = read_broker_config(Survey(pool, []), broker_id), "on the cluster, and a running broker"
    if rows is None:
        raise CommandError(f"The configuration is unknown: it needs the permission DescribeConfigs {needs}.")
    return {"configs": rows}


PAGES = {each.__name__: each for each in (overview, topics, topic, groups, group, broker)}
