"""Browsing, following and searching records, in steps.

The browser has the offsets, and asks for one step after the other. So a search ends when the browser stops asking, and
this process keeps nothing.
"""

import heapq
import time
from collections import deque
from collections.abc import Callable, Iterator
from itertools import islice, takewhile
from operator import attrgetter
from typing import TYPE_CHECKING, NamedTuple

from kstore._native.batches.record import Record
from kstore.cli.clients.pool import Pool
from kstore.cli.console import arguments
from kstore.cli.console.last_matches import LastMatches
from kstore.cli.console.query import Query
from kstore.cli.inspection.offsets import offsets_at, read_bounds
from kstore.cli.inspection.records import MAX_BYTES, Chunk, RangeReader, fetch, find_place
from kstore.cli.inspection.transactions import read_open_transactions
from kstore.cli.terminal.errors import CommandError, UsageError
from kstore.cli.terminal.places import Key, RequestedOffset
from kstore.cli.values.json_lines import export_line
from kstore.model import EARLIEST_LOCAL_TIMESTAMP, EARLIEST_TIMESTAMP, READ_COMMITTED, JsonObject, uuid_to_text

if TYPE_CHECKING:
    from kstore.cli.values.registry import Registry

PAGE = 100
LATEST = "latest"
# "latest" shows at least so many records of each partition, and about a page in all.
MIN_LATEST = 1
FOLLOW_WAIT_MS = 500
BROWSING_BYTES = 512 * 1024
DOWNLOAD_STEP_BYTES = 4 * 1024 * 1024
# A step back starts no further fetch after this time.
STEP_S = 2
# As in backward.js.
EDGE_RECORDS = 5


def locate(pool: Pool, body: JsonObject) -> JsonObject:
    """The start and the end of each partition with a leader, as [partition, start, end], and open transactions.

    The `starts` and `ends` of an earlier result give the same ranges again, without their `missing` offsets.
    """
    query, partition = Query(body, None), arguments.optional(body, "partition", int)
    survey = query.survey(pool)
    keys = survey.chosen(query.topic, [] if partition is None else [partition])
    bounds = read_bounds(survey, keys)
    without_archive = [key for key in keys if key in bounds and not bounds[key].is_first_known]
    for key, local_start in offsets_at(survey, without_archive, EARLIEST_LOCAL_TIMESTAMP).items():
        bounds[key] = bounds[key]._replace(first_offset=bounds[key].within(local_start), is_first_known=True)
    transactions = read_open_transactions(survey, bounds) if query.isolation == READ_COMMITTED else []
    for each in transactions:
        key = (query.topic, each["partition"])
        bounds[key] = bounds[key]._replace(end_offset=bounds[key].within(each["first_offset"]))
    if (ends := arguments.dotted_offsets(body, "ends")) is not None:
        bounds = {key: each._replace(end_offset=each.within(ends.get(key[1], 0))) for key, each in bounds.items()}
    if body.get("from") == LATEST:
        filled = sum(each.end_offset > each.first_offset for each in bounds.values())
        requested = RequestedOffset("offset", -max(MIN_LATEST, PAGE // max(1, filled)))
    else:
        requested = arguments.place(body, "from")
    if (starts := arguments.dotted_offsets(body, "starts")) is None:
        starts = {key[1]: offset for key, offset in find_place(survey, bounds, requested, query.isolation).items()}
    ranges, missing = [], 0
    for (_, number), known in sorted(bounds.items()):
        wanted = range(starts.get(number, 0), known.end_offset if ends is None else ends.get(number, 0))
        present = range(known.within(wanted.start), known.end_offset)
        ranges.append([number, present.start, present.stop])
        if (query.topic, number) not in without_archive:  # Its records may come back.
            missing += max(0, len(wanted) - len(present))
    return {
        "id": uuid_to_text(survey.topic_ids[query.topic]),
        "partition_count": len(survey.topics[query.topic]),
        "ranges": ranges,
        "missing": missing,
        "from_ms": requested.number if requested.kind == "time" else None,
        "until_ms": _until_ms(body, requested),
        "unreachable": [key[1] for key in keys if key not in bounds],
        "without_archive": [number for _, number in without_archive],
        "transactions": transactions,
    }


def _until_ms(body: JsonObject, start: RequestedOffset) -> int | None:
    if start.kind != "time" or not body.get("until"):
        return None
    if (until := arguments.place(body, "until")).kind != "time" or until.number <= start.number:
        raise UsageError(f"the end must be a time after the start, not {body['until']!r:.60}")
    return until.number


def step(pool: Pool, body: JsonObject, registry: Registry | None = None) -> JsonObject:
    """At most a page of matching records, the oldest first, and [partition, next offset, end] of the responses."""
    query, positions = Query(body, registry), arguments.number_rows(body, "positions", "partition", "offset")
    follows = arguments.optional(body, "follow", bool)
    survey = query.survey(pool)
    chunks = fetch(
        survey,
        {(query.topic, number): offset for number, offset in positions},
        query.isolation,
        wait_ms=FOLLOW_WAIT_MS if follows else 0,
        max_bytes=MAX_BYTES if query.has_conditions or query.until_ms is not None else BROWSING_BYTES,
    )
    keeps_order, limit = not (query.has_conditions or follows), arguments.count(body, "limit", PAGE) or PAGE
    # Records and their unpacked batches may be large. So this pass keeps only places, and a second one cuts the chosen.
    found = {each.key: _matches(each, query.is_match, keeps_order, limit) for each in chunks}
    next_offsets = {each.key: each.next_offset for each in chunks}
    merged = heapq.merge(*found.values(), key=attrgetter("timestamp"))
    page = list(takewhile(attrgetter("is_record"), islice(merged, limit)))
    rows: dict[tuple[Key, int], JsonObject] = {}
    for chunk in chunks:
        taken = [each.offset for each in page if each.key == chunk.key]
        if left := found[chunk.key][len(taken) :]:
            next_offsets[chunk.key] = left[0].offset
        rows |= {(chunk.key, each.offset): query.row(chunk.key[1], each) for each in _records_at(chunk, taken)}
    # The records at these offsets have been deleted.
    firsts = offsets_at(survey, [each.key for each in chunks if each.is_out_of_range], EARLIEST_TIMESTAMP)
    next_offsets |= firsts
    return {
        "records": [rows[each.key, each.offset] for each in page],
        "positions": [[each.key[1], next_offsets[each.key], each.end_offset] for each in chunks],
        "firsts": [[key[1], offset] for key, offset in firsts.items()],
        "partition_count": len(survey.topics[query.topic]),
        "undecoded": query.undecoded,
    }


class Match(NamedTuple):
    """One that is not a record ends the step, because the next records of this partition may be the oldest."""

    timestamp: int
    key: Key
    offset: int
    is_record: bool = True


def _matches(chunk: Chunk, is_match: Callable[[Record], bool], keeps_order: bool, limit: int) -> list[Match]:
    first_offset, matches = chunk.next_offset, list[Match]()
    for record in filter(is_match, chunk.records()):
        if len(matches) == limit:
            return matches
        matches.append(Match(record.timestamp, chunk.key, record.offset))
    if keeps_order and first_offset < chunk.next_offset < chunk.end_offset:
        matches.append(Match(matches[-1].timestamp if matches else -1, chunk.key, chunk.next_offset, is_record=False))
    return matches


def _records_at(chunk: Chunk, offsets: list[int]) -> Iterator[Record]:
    """Reads the chunk again."""
    chunk.next_offset, wanted = min(offsets, default=0), set(offsets)
    return islice((each for each in chunk.records() if each.offset in wanted), len(wanted))


def step_back(pool: Pool, body: JsonObject, registry: Registry | None = None) -> JsonObject:
    """The last matching records in one window of offsets of each partition. A window may be left out, for time or size.

    The records before `position` are still to be read. `timestamps` are those of a few records from there on.
    """
    query, rows = Query(body, registry), arguments.number_rows(body, "windows", "partition", "start", "end")
    windows = {(query.topic, number): range(start, end) for number, start, end in rows}
    reader = RangeReader(query.survey(pool), windows, query.isolation)
    matches, edges = LastMatches(windows, PAGE), {key: list[int]() for key in windows}
    deadline = time.monotonic() + STEP_S
    while reader.unread:
        for key, record in reader.fetch_once():
            if len(edges[key]) < EDGE_RECORDS:
                edges[key].append(record.timestamp)
            if key in matches.kept and query.is_match(record):
                matches.add(key, record)
        reader.unread = {key: each for key, each in reader.unread.items() if key in matches.kept}
        if time.monotonic() > deadline:
            break

    def result_of(key: Key) -> JsonObject:
        records, position, timestamps = matches.kept[key], windows[key].start, edges[key]
        if matches.discarded[key]:
            position, timestamps = records[0].offset, [each.timestamp for each in islice(records, EDGE_RECORDS)]
        rows = [query.row(key[1], each) for each in records]
        return {"partition": key[1], "position": position, "timestamps": timestamps, "records": rows}

    return {
        "windows": [result_of(key) for key in matches.kept if key not in reader.unread],
        "discarded": matches.discarded.total(),
        "undecoded": query.undecoded,
    }


def download(pool: Pool, body: JsonObject, registry: Registry | None = None) -> JsonObject:
    """Whole records as JSON Lines. A step returns the first few of the ascending `places`, from one partition."""
    query, places = Query(body, registry), arguments.number_rows(body, "places", "partition", "offset")
    if not places:
        return {"lines": []}
    partition, size, lines = places[0][0], 0, list[str]()
    wanted = deque(offset for number, offset in places if number == partition)
    ranges = {(query.topic, partition): range(wanted[0], max(wanted) + 1)}
    for _, record in RangeReader(query.survey(pool), ranges, query.isolation).fetch_once():
        if wanted and record.offset == wanted[0] and size < DOWNLOAD_STEP_BYTES:
            wanted.popleft()
            lines.append(export_line(partition, record, query.decode))
            size += len(lines[-1])
    if not lines:
        raise CommandError(f"{query.topic}-{partition} no longer has a record at offset {wanted[0]}")
    return {"lines": lines}
