"""Finds the offset of the N-th record from the end of each partition.

Markers, aborted records and compaction leave offsets without a record, so the search reads further and further back.
"""

from collections.abc import Callable, Mapping, Sequence

# Each round reads so many times more offsets.
GROWTH = 4


def offsets_of_last[Key](
    count: int, logs: Mapping[Key, range], record_offsets: Callable[[dict[Key, range]], Mapping[Key, Sequence[int]]]
) -> dict[Key, int]:
    """`logs` are the offsets of each partition. `record_offsets` returns those with a record, for each given range."""
    starts, missing = {key: log.start for key, log in logs.items()}, dict.fromkeys(logs, count)
    ranges = {key: log[-count:] for key, log in logs.items() if len(log) > count}
    while ranges:
        for key, offsets in record_offsets(dict(ranges)).items():
            searched, first = ranges.pop(key), logs[key].start
            starts[key] = offsets[-missing[key]] if len(offsets) >= missing[key] else searched.start
            missing[key] -= len(offsets)
            if missing[key] > 0 and searched.start > first:
                ranges[key] = range(max(first, searched.start - GROWTH * len(searched)), searched.start)
    return starts
