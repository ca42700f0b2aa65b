"""The changes of `--write`. Each first returns its plan, which the console keeps until a request confirms it.

A plan does exactly what its question has said. It fails if the cluster has changed so that this is no longer possible.
"""

from collections.abc import Callable, Sequence
from contextlib import suppress
from functools import partial
from typing import NamedTuple

from kstore.cli.admin import changes
from kstore.cli.clients.pool import Pool
from kstore.cli.clients.refusals import TimedOutError
from kstore.cli.clients.survey import Survey
from kstore.cli.console import arguments
from kstore.cli.inspection.configs import read_values
from kstore.cli.inspection.groups import SHARE, Group, read_group
from kstore.cli.inspection.offsets import read_bounds
from kstore.cli.inspection.records import find_place
from kstore.cli.inspection.retention import POLICY
from kstore.cli.inspection.topics import is_internal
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


def _survey_of_own(pool: Pool, topic: str) -> Survey:
    if is_internal(topic):
        raise CommandError(f"{topic} is an internal topic, which only the brokers should change")
    return Survey(pool, [topic])


def _renewed(survey: Survey, topic: str) -> Survey:
    """The present leaders of the topic that the question was about."""
    if (present := Survey(survey.pool, [topic])).topic_ids != survey.topic_ids:
        raise CommandError(f"{topic} was deleted and created again since the question, so nothing was changed.")
    return present


def produce(pool: Pool, body: JsonObject) -> Plan:
    topic, partition = arguments.text(body, "topic"), arguments.optional(body, "partition", int)
    key, value = (arguments.optional(body, name, str) for name in ("key", "value"))
    key_bytes, value_bytes = (None if each is None else each.encode() for each in (key, value))
    headers = [(name, text.encode()) for name, text in arguments.lines(body, "headers")]
    survey = _survey_of_own(pool, topic)
    survey.chosen(topic, [] if partition is None else [partition])

    def carry_out() -> str:
        place = changes.produce(_renewed(survey, topic), topic, partition, key_bytes, value_bytes, headers)
        return f"Written to partition {place['partition']} at offset {place['offset']}."

    record = "a tombstone" if value_bytes is None else f"a record of {size_text(len(value_bytes))}"
    return Plan(
        f"Write {record} {'without a key' if key is None else f'with the key {key:.80}'} to {topic}?", carry_out
    )


def create(pool: Pool, body: JsonObject) -> Plan:
    topic, configs = arguments.text(body, "topic").strip(), without_units(dict(arguments.lines(body, "configs")))
    partitions, replicas = arguments.count(body, "partitions", 2**31 - 1), arguments.count(body, "replicas", 2**15 - 1)

    request = partial(
        changes.create_topic, pool, topic, partitions or BROKER_DEFAULT, replicas or BROKER_DEFAULT, configs
    )
    with suppress(TimedOutError):  # The creation itself is checked too.
        request(validate_only=True)

    def carry_out() -> str:
        request()
        return f"Created {topic}."

    sizes = [
        f"the default number of {noun}s" if count is None else count_text(count, noun)
        for count, noun in ((partitions, "partition"), (replicas, "replica"))
    ]
    settings = "".join(f", {key}={value}" for key, value in configs.items())
    return Plan(f"Create {topic} with {' and '.join(sizes)}{settings}?", carry_out)


def empty(pool: Pool, body: JsonObject) -> Plan:
    survey = _survey_of_own(pool, topic := arguments.text(body, "topic"))
    if "delete" not in read_values(pool, [topic], [POLICY]).get(topic, {}).get(POLICY, "delete"):
        raise CommandError(changes.only_compacted_text(topic))
    offsets = changes.offsets_before(survey, survey.chosen(topic, []), RequestedOffset(END))

    def carry_out() -> str:
        present = _renewed(survey, topic)
        deleted = count_text(changes.delete_records(present, offsets), "offset")
        left = sum(each.offset_count or 0 for each in read_bounds(present, present.partitions).values())
        if left:
            return f"{topic}: {deleted} deleted. It keeps {count_text(left, 'offset')} that came after the question."
        return f"Emptied {topic}: {deleted} deleted."

    count = count_text(sum(map(len, offsets.values())), "offset")
    return Plan(f"Delete all records of {topic} ({count})? This cannot be undone.", carry_out)


def reset(pool: Pool, body: JsonObject) -> Plan:
    name, topic, place = arguments.text(body, "group"), arguments.text(body, "topic"), arguments.place(body, "to")
    survey = Survey(pool, [topic])
    group, keys = _idle_group(survey, name), survey.chosen(topic, arguments.partitions(body, "partitions"))
    require(keys, bounds := read_bounds(survey, keys))
    if place.kind == "offset" and place.number > (end_offset := max(each.end_offset for each in bounds.values())):
        raise CommandError(
            f"{topic} has no offset {place.number}, because it ends at {end_offset}; write a time as 2024-05-01 12:00"
        )
    offsets, committed = find_place(survey, bounds, place), group.committed or {}
    before = sum(group.lag_of(key, bounds) or 0 for key in keys)
    after = sum(bounds[key].lag(offsets[key]) for key in keys)

    def carry_out() -> str:
        present = _renewed(survey, topic)
        now = _idle_group(present, name).committed or {}
        if any(now.get(key) != committed.get(key) for key in keys):
            raise CommandError(f"{name} has moved since the question, so nothing was changed. Ask again.")
        require(keys, left := read_bounds(present, keys))
        if any(left[key].within(offsets[key]) != offsets[key] for key in keys):
            raise CommandError("Some of these offsets have been deleted since the question, so nothing was changed.")
        (changes.set_start_offsets if group.type == SHARE else changes.commit_offsets)(present, name, offsets)
        return f"Reset {count_text(len(keys), 'offset')} of {name}."

    repeats = " It forgets which later records it has finished, and gets them again." if group.type == SHARE else ""
    return Plan(
        f"Reset {name} in {count_text(len(keys), 'partition')} of {topic} to {_place_text(place)}? Its lag there goes"
        f" from {before:,} to {after:,}.{repeats if after else ''}",
        carry_out,
        [f"Partition {key[1]}: from {committed.get(key, 'no commit')} to {offsets[key]}" for key in keys],
    )


def _idle_group(survey: Survey, name: str) -> Group:
    if (group := read_group(survey, name)).members:
        raise CommandError(f"{name} has {count_text(len(group.members), 'member')}: stop them first")
    return group


def _place_text(place: RequestedOffset) -> str:
    if place.kind == "time":
        return timestamp_text(place.number)
    if place.counts_from_end:
        return f"the last {count_text(-place.number, 'record')}"
    return f"offset {place.number}" if place.kind == "offset" else f"the {place.kind}"


WRITES = {each.__name__: each for each in (produce, create, empty, reset)}
