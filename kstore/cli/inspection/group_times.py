"""How long groups have been behind or idle. No request tells that, so both are read from records."""

import time
from collections.abc import Mapping
from contextlib import suppress

from kstore.cli.clients.survey import Survey
from kstore.cli.inspection.groups import SHARE, Group
from kstore.cli.inspection.offsets import read_bounds
from kstore.cli.inspection.records import RangeReader, fetch, find_place
from kstore.cli.terminal.errors import CommandError
from kstore.cli.terminal.places import Key, RequestedOffset, require
from kstore.model import GROUPS_TOPIC, READ_UNCOMMITTED, SHARE_GROUPS_TOPIC


def read_lag_ages_ms(survey: Survey, offsets: Mapping[Key, int]) -> dict[Key, int]:
    """The age of the first record from each offset on. Leaves out those that cannot be read within the timeout."""
    ages, unread, deadline = dict[Key, int](), dict(offsets), time.monotonic() + survey.pool.timeout
    while unread and time.monotonic() < deadline:
        before = dict(unread)
        for chunk in fetch(survey, before, READ_UNCOMMITTED):
            del unread[chunk.key]
            with suppress(CommandError):  # The batch is damaged, or too large to unpack for a figure.
                if (record := next(chunk.records(), None)) is None:
                    if not chunk.is_out_of_range and chunk.next_offset < chunk.end_offset:
                        unread[chunk.key] = chunk.next_offset
                elif record.timestamp >= 0:
                    ages[chunk.key] = max(0, round(1000 * time.time()) - record.timestamp)
        if unread == before:
            break
    return ages


def find_idle_groups(survey: Survey, groups: Mapping[str, Group], since: RequestedOffset) -> list[str]:
    """The groups without members that have neither committed nor had a member since a time. Raises CommandError.

    Coordinators write a record for each of those events, whose key begins with a version and the group's name.
    """
    idle = {name.encode(): name for name, each in groups.items() if each.members == []}
    if not idle:
        return []
    has_share_state = any(groups[name].type == SHARE and groups[name].committed for name in idle.values())
    topics = [GROUPS_TOPIC, SHARE_GROUPS_TOPIC] if has_share_state else [GROUPS_TOPIC]
    survey.pool.metadata(topics)  # It names a topic that is hidden from this user.
    keys = [key for topic in topics for key in survey.chosen(topic, [])]
    require(keys, bounds := read_bounds(survey, keys))
    ranges = {key: range(start, bounds[key].end_offset) for key, start in find_place(survey, bounds, since).items()}
    for _, record in RangeReader(survey, ranges, READ_UNCOMMITTED):
        # A tombstone is no activity of the group, because the deletion of a topic writes them too.
        if record.key and record.value is not None:
            idle.pop(bytes(record.key[4 : 4 + int.from_bytes(record.key[2:4])]), None)
    return list(idle.values())
