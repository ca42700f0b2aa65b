"""`kstore remote list`: the topics in a store, or the partitions of one."""

from collections.abc import Iterable
from functools import partial

from kstore.cli.clients.survey import Survey
from kstore.cli.terminal.output import Column, Row, offsets_texts, print_table, some_of, warn
from kstore.cli.terminal.progress import Progress
from kstore.client.stores.background import map_ahead
from kstore.client.stores.catalog import NO_MANIFEST, ArchivedTopic, find_topic
from kstore.client.stores.store import ObjectStore
from kstore.common.times import timestamp_text
from kstore.common.units import size_text
from kstore.model import uuid_to_text
from kstore.remote.envelope import DamagedArchiveError
from kstore.remote.names import SAVED_SUFFIX
from kstore.remote.rows import GIVEN_UP

CONTENT_COLUMNS = (
    Column("SIZE", "size", right=True, text=size_text),
    Column("NEWEST RECORD", "max_timestamp", text=timestamp_text),
)
TOPIC_COLUMNS = (
    Column("TOPIC", "topic"),
    Column("PARTITIONS", "partitions", right=True),
    Column("OFFSETS", "offsets", right=True),
    *CONTENT_COLUMNS,
    Column("STATE", "state"),
    Column("PREFIX", "prefix"),
)
PARTITION_COLUMNS = (
    Column("PARTITION", "partition", right=True),
    Column("FIRST OFFSET", "first_offset", right=True),
    Column("END OFFSET", "end_offset", right=True),
    *CONTENT_COLUMNS,
    Column("HOLES", "holes"),
    Column("GIVEN UP", "given_up"),
    Column("SAVED MANIFESTS", "saved_manifests"),
)


def show_topics(topics: list[ArchivedTopic], survey: Survey | None, *, as_json: bool) -> bool:
    """False if a manifest is damaged or has a hole. Only the cluster in `survey` can tell which archives it leaks."""
    found = {}
    progress = Progress("listing", len(topics), amount_text="{:,} topics".format)
    try:
        for topic in topics:
            found[topic] = _partition_rows(topic)
            progress.advance(1, topic.name)
    finally:
        progress.clear()
    print_table(TOPIC_COLUMNS, [_topic_row(*each, survey) for each in found.items()], as_json=as_json)
    return _report_problems([row for rows in found.values() for row in rows])


def show_partitions(store: ObjectStore, name: str, *, as_json: bool) -> bool:
    """False if a manifest is damaged or has a hole."""
    topic = find_topic(store, name)
    rows = [{**row, "saved_manifests": _saved_manifests(topic, row["partition"])} for row in _partition_rows(topic)]
    print_table(PARTITION_COLUMNS, rows, as_json=as_json)
    return _report_problems(rows)


def _report_problems(partitions: Iterable[Row]) -> bool:
    problems = [row["problem"] for row in partitions if row["problem"]]
    for problem in problems:
        warn(f"{problem}; see `kstore remote rebuild`")
    return not problems


def _saved_manifests(topic: ArchivedTopic, partition: int) -> list[str]:
    keys = (key for _, key in topic.files(partition).list_objects())
    return [key.removeprefix(f"{topic.folder}/") for key in keys if key.endswith(SAVED_SUFFIX)]


def _partition_rows(topic: ArchivedTopic) -> list[Row]:
    if topic.is_unfinished_copy:
        warn(f"{topic.full_name} is only a partial copy, until `kstore remote restore` has finished")
        return []
    return list(map_ahead(partial(_partition_row, topic), range(topic.partition_count)))


def _partition_row(topic: ArchivedTopic, partition: int) -> Row:
    try:
        manifest = topic.manifest(partition)
    except DamagedArchiveError as error:
        return {"partition": partition, "problem": str(error)}
    if not manifest.write_id:
        return {"partition": partition, "problem": f"{topic.files(partition).folder}: {NO_MANIFEST}"}
    rows, holes = manifest.rows, offsets_texts(manifest.rows.holes())
    return {
        "partition": partition,
        "first_offset": manifest.start_offset,
        "end_offset": manifest.end_offset,
        "size": rows.size_in_bytes,
        "max_timestamp": rows.max_timestamp,
        "is_closed": manifest.is_closed,
        "holes": holes,
        "given_up": offsets_texts(range(row.first_offset, row.end_offset) for row in rows if row.claim == GIVEN_UP),
        "problem": f"partition {partition} of {topic.full_name} lacks the offsets {some_of(holes)}" if holes else None,
    }


def _topic_row(topic: ArchivedTopic, partitions: list[Row], survey: Survey | None) -> Row:
    readable = [row for row in partitions if "size" in row]
    return {
        "topic": topic.name,
        "topic_id": uuid_to_text(topic.id),
        "cluster_id": topic.cluster_id,
        "partitions": topic.partition_count,
        "offsets": sum(row["end_offset"] - row["first_offset"] for row in readable),
        "size": sum(row["size"] for row in readable),
        "max_timestamp": max((row["max_timestamp"] for row in readable), default=-1),
        "state": _state_of(topic, partitions, survey),
        "deleted_ms": topic.deleted_ms,
        "prefix": f"{topic.folder}/",
    }


def _state_of(topic: ArchivedTopic, partitions: list[Row], survey: Survey | None) -> str:
    if survey is None or topic.id not in survey.topic_ids.values():
        if topic.deleted_ms is not None:
            return "deleted"
        if survey is not None:
            return "leaked" if topic.cluster_id == survey.cluster_id else "other cluster"
    if topic.is_unfinished_copy:
        return "unfinished"
    if any(row["problem"] for row in partitions):
        return "damaged"
    return "turned off" if partitions and all(row["is_closed"] for row in partitions) else "archived"
