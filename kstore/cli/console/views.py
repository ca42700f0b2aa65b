"""The content of each page, from the monitor's last figures. Only the configuration of a topic needs a request."""

from kstore.cli.clients.pool import Pool
from kstore.cli.clients.survey import Survey
from kstore.cli.figures.monitor import Figures, Monitor
from kstore.cli.figures.topics import TOPIC_SOURCE, partition_row, read_configs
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
    return {"topics": list(figures.topics.values())}


def topic(monitor: Monitor, figures: Figures, name: str) -> JsonObject:
    if name not in figures.topics:
        raise NotFoundError(f"There is no topic {name}.")
    rows = [
        partition_row(each, figures.bounds) | {"size": figures.sizes.get((name, each.number))}
        for each in figures.partitions[name]
    ]
    readers = [group.name for group in figures.groups.values() if any(key[0] == name for key in group.partitions)]
    return figures.topics[name] | {"rows": rows, "groups": readers, "history": monitor.history.points(("rate", name))}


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


def configuration(pool: Pool, name: str) -> JsonObject:
    found = read_configs(Survey(pool, [name]), [name])
    if name not in found:
        raise CommandError("The configuration is unknown: it needs the right DescribeConfigs on the topic.")
    rows = [
        {"key": each.name, "value": each.value, "is_own": each.config_source == TOPIC_SOURCE} for each in found[name]
    ]
    return {"configs": sorted(rows, key=lambda row: (not row["is_own"], row["key"]))}


PAGES = {each.__name__: each for each in (overview, topics, topic, groups, group)}
