"""Browsing, following and searching records, in steps.

The browser has the offsets, and asks for one step after the other. So a search ends when the browser stops asking, and
this process keeps nothing.
"""

import heapq
import re
from collections.abc import Callable, Iterator
from itertools import islice, takewhile
from operator import attrgetter
from typing import NamedTuple

from kstore._native.batches.record import Record
from kstore.cli.clients.pool import Pool
from kstore.cli.clients.survey import Survey
from kstore.cli.console import arguments
from kstore.cli.figures.offsets import READ_COMMITTED, offsets_at, read_bounds
from kstore.cli.figures.records import MAX_BYTES, Chunk, fetch, find_place
from kstore.cli.terminal.places import RequestedOffset
from kstore.model import EARLIEST_TIMESTAMP, JsonObject

PAGE = 100
LATEST = "latest"
# "latest" shows at least so many records of each partition, and about a page in all.
MIN_LATEST = 1
FOLLOW_WAIT_MS = 500
BROWSING_BYTES = 512 * 1024
SHOWN_TEXT_BYTES, SHOWN_BINARY_BYTES = 64 * 1024, 4 * 1024
SHOWN_HEADERS = 100
CONTROLS = re.compile("[\x00-\x08\x0b\x0c\x0e-\x1f\x7f]")


def locate(pool: Pool, body: JsonObject) -> JsonObject:
    """The start and the end of each partition with a leader, as [partition, start, end]."""
    topic, partition = arguments.text(body, "topic"), arguments.optional(body, "partition", int)
    survey = Survey(pool, [topic])
    keys = survey.chosen(topic, [] if partition is None else [partition])
    bounds = read_bounds(survey, keys, READ_COMMITTED)
    if body.get("from") == LATEST:
        filled = sum(each.end_offset > each.first_offset for each in bounds.values())
        requested = RequestedOffset("offset", -max(MIN_LATEST, PAGE // max(1, filled)))
    else:
        requested = arguments.place(body, "from")
    starts = find_place(survey, bounds, requested)
    return {
        "ranges": [[key[1], starts[key], each.end_offset] for key, each in sorted(bounds.items())],
        "unreachable": [key[1] for key in keys if key not in bounds],
    }


def step(pool: Pool, body: JsonObject) -> JsonObject:
    """At most a page of matching records, the oldest first, and [partition, next offset, end] of the responses."""
    topic, positions = arguments.text(body, "topic"), arguments.offsets(body, "positions")
    search, follows = arguments.optional(body, "search", str), arguments.optional(body, "follow", bool)
    survey = Survey(pool, [topic])
    chunks = fetch(
        survey,
        {(topic, number): offset for number, offset in positions.items()},
        wait_ms=FOLLOW_WAIT_MS if follows else 0,
        max_bytes=MAX_BYTES if search else BROWSING_BYTES,
    )
    is_match = matcher(search or "")
    keeps_order = not (search or follows)
    merged = heapq.merge(*(_matches(each, is_match, keeps_order) for each in chunks), key=attrgetter("timestamp"))
    page = islice(merged, arguments.count(body, "limit", PAGE) or PAGE)
    taken = [(chunk, record) for _, chunk, record in takewhile(attrgetter("record"), page) if record is not None]
    next_offsets = {each.key: each.next_offset for each in chunks}
    for chunk, record in taken:
        next_offsets[chunk.key] = max(chunk.next_offset, record.offset + 1)
    # Retention has deleted the records at these offsets, or the topic was created again.
    next_offsets |= offsets_at(survey, [each.key for each in chunks if each.is_out_of_range], EARLIEST_TIMESTAMP)
    return {
        "records": [record_row(chunk.key[1], record) for chunk, record in taken],
        "positions": [[each.key[1], next_offsets[each.key], each.end_offset] for each in chunks],
    }


class Match(NamedTuple):
    """Without a record it ends the step, because the next records of this partition may be the oldest."""

    timestamp: int
    chunk: Chunk
    record: Record | None


def _matches(chunk: Chunk, is_match: Callable[[Record], bool], keeps_order: bool) -> Iterator[Match]:
    first_offset, timestamp = chunk.next_offset, -1
    for record in filter(is_match, chunk.records()):
        yield Match(timestamp := record.timestamp, chunk, record)
    if keeps_order and first_offset < chunk.next_offset < chunk.end_offset:
        yield Match(timestamp, chunk, None)


def matcher(search: str) -> Callable[[Record], bool]:
    """Finds the text in keys, values and headers, in any case."""
    wanted = search.casefold()
    if not wanted:
        return lambda _record: True
    wanted_bytes, is_ascii = wanted.encode(), wanted.isascii()

    def has_text(data: bytes | None) -> bool:
        if data is None:
            return False
        if is_ascii and data.isascii():
            return wanted_bytes in data.lower()
        return wanted in data.decode("utf-8", "replace").casefold()

    def is_match(record: Record) -> bool:
        if has_text(record.value) or has_text(record.key):
            return True
        return any(has_text(b"%s=%s" % (name.encode(), value or b"")) for name, value in record.headers)

    return is_match


def record_row(partition: int, record: Record) -> JsonObject:
    return {
        "partition": partition,
        "offset": record.offset,
        "timestamp": record.timestamp,
        "key": shown(record.key),
        "value": shown(record.value),
        "headers": [[name, shown(value)] for name, value in record.headers[:SHOWN_HEADERS]],
        "header_count": len(record.headers),
    }


def shown(data: bytes | None) -> JsonObject | None:
    """`text` or `hex`, with the whole `size`. Long data `is_cut`."""
    if data is None:
        return None
    try:
        if not CONTROLS.search(data.decode()):
            text = data[:SHOWN_TEXT_BYTES].decode("utf-8", "ignore")
            return {"text": text, "size": len(data), "is_cut": len(data) > SHOWN_TEXT_BYTES}
    except UnicodeDecodeError:
        pass
    return {"hex": data[:SHOWN_BINARY_BYTES].hex(" "), "size": len(data), "is_cut": len(data) > SHOWN_BINARY_BYTES}
