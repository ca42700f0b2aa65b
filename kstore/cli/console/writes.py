"""The changes of `--write`. Each first returns its plan, and is carried out only when a request has `confirmed`."""

from collections.abc import Callable, Sequence
from typing import NamedTuple

from kstore.cli.admin import changes
from kstore.cli.clients.pool import Pool
from kstore.cli.clients.survey import Survey
from kstore.cli.console import arguments
from kstore.cli.inspection.groups import SHARE, read_groups
from kstore.cli.inspection.offsets import read_bounds
from kstore.cli.inspection.records import find_place
from kstore.cli.terminal.errors import CommandError
from kstore.cli.terminal.output import count_text
from kstore.cli.terminal.places import END, RequestedOffset, require
from kstore.common.times import timestamp_text
from kstore.common.units import size_text, without_units
from kstore.model import JsonObject

BROKER_DEFAULT = -1


class Plan(NamedTuple):
    """`carry_out` returns the text for the user. `details` are shown with the question, and with the result."""

    question: str
    carry_out: Callable[[], str]
    details: Sequence[str] = ()


def produce(pool: Pool, body: JsonObject) -> Plan:
    topic, partition = arguments.text(body, "topic"), arguments.optional(body, "partition", int)
    key, value = (arguments.optional(body, name, str) for name in ("key", "value"))
    key_bytes, value_bytes = (None if each is None else each.encode() for each in (key, value))
    headers = [(name, text.encode()) for name, text in arguments.lines(body, "headers")]
    survey = Survey(pool, [topic])
    survey.chosen(topic, [] if partition is None else [partition])

    def carry_out() -> str:
        place = changes.produce(survey, topic, partition, key_bytes, value_bytes, headers)
        return f"Written to partition {place['partition']} at offset {place['offset']}."

    record = "a tombstone" if value_bytes is None else f"a record of {size_text(len(value_bytes))}"
    return Plan(
        f"Write {record} {'without a key' if key is None else f'with the key {key:.80}'} to {topic}?", carry_out
    )


def create(pool: Pool, body: JsonObject) -> Plan:
    topic, configs = arguments.text(body, "topic").strip(), without_units(dict(arguments.lines(body, "configs")))
    partitions, replicas = arguments.count(body, "partitions", 2**31 - 1), arguments.count(body, "replicas", 2**15 - 1)

    def carry_out() -> str:
        changes.create_topic(pool, topic, partitions or BROKER_DEFAULT, replicas or BROKER_DEFAULT, configs)
        return f"Created {topic}."

    sizes = [
        f"the default number of {noun}s" if count is None else count_text(count, noun)
        for count, noun in ((partitions, "partition"), (replicas, "replica"))
    ]
    settings = "".join(f", {key}={value}" for key, value in configs.items())
    return Plan(f"Create {topic} with {' and '.join(sizes)}{settings}?", carry_out)


def empty(pool: Pool, body: JsonObject) -> Plan:
    topic = arguments.text(body, "topic")
    survey = Survey(pool, [topic])
    offsets = changes.offsets_before(survey, survey.chosen(topic, []), RequestedOffset(END))
    count = sum(map(len, offsets.values()))
    return Plan(
        f"Delete all records of {topic} ({count_text(count, 'offset')})? This cannot be undone.",
        lambda: f"Emptied {topic}: {count_text(changes.delete_records(survey, offsets), 'offset')} deleted.",
    )


def reset(pool: Pool, body: JsonObject) -> Plan:
    name, topic, place = arguments.text(body, "group"), arguments.text(body, "topic"), arguments.place(body, "to")
    survey = Survey(pool, [topic])
    group = read_groups(survey).get(name)
    if group is not None and group.members:
        raise CommandError(f"{name} has {count_text(len(group.members), 'member')}: stop them first")
    keys = survey.chosen(topic, [])
    bounds = read_bounds(survey, keys)
    require(keys, bounds)
    if place.kind == "offset" and place.number > (end_offset := max(each.end_offset for each in bounds.values())):
        raise CommandError(
            f"{topic} has no offset {place.number}, because it ends at {end_offset}; write a time as 2024-05-01 12:00"
        )
    offsets, committed = find_place(survey, bounds, place), (group.committed if group else None) or {}
    before, after = (sum(bounds[key].lag(each.get(key)) for key in keys) for each in (committed, offsets))

    def carry_out() -> str:
        is_shared = group is not None and group.type == SHARE
        (changes.set_start_offsets if is_shared else changes.commit_offsets)(survey, name, offsets)
        return f"Reset {count_text(len(keys), 'offset')} of {name}."

    partitions = count_text(len(keys), "partition")
    return Plan(
        f"Reset {name} in {partitions} of {topic} to {_place_text(place)}? Its lag there goes from {before:,} to"
        f" {after:,}.",
        carry_out,
        [f"Partition {key[1]}: from {committed.get(key, 'no commit')} to {offsets[key]}" for key in keys],
    )


def _place_text(place: RequestedOffset) -> str:
    if place.kind == "time":
        return timestamp_text(place.number)
    if place.counts_from_end:
        return f"the last {count_text(-place.number, 'record')}"
    return f"offset {place.number}" if place.kind == "offset" else f"the {place.kind}"


WRITES = {each.__name__: each for each in (produce, create, empty, reset)}
