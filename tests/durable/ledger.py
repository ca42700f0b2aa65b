"""What a broker has acknowledged, in a file that outlives the broker's process and its disk."""

import json
import os
from collections import defaultdict


class Ledger:
    """A step that may remove records is written before it begins, and any other one after its acknowledgement."""

    def __init__(self, path):
        # For each "topic-partition": offset -> (key, value).
        self.records = defaultdict(dict)
        # Values that must be readable, and values that must not.
        self.committed, self.gone = set(), set()
        self.group_offset = -1
        self._descriptor = os.open(path, os.O_WRONLY | os.O_APPEND | os.O_CREAT)
        for line in path.read_text().splitlines():
            self._apply(*json.loads(line))

    def write(self, *event):
        os.write(self._descriptor, json.dumps(event).encode() + b"\n")
        self._apply(*event)

    def _apply(self, kind, *arguments):
        match kind, arguments:
            case "record", (name, offset, key, value):
                self.records[name][offset] = (key, value)
            case "may lose", (name, start):
                self.records[name] = {offset: each for offset, each in self.records[name].items() if offset < start}
            case "committed", values:
                self.committed.update(values)
            case "gone", values:
                self.gone.update(values)
            case "offset", (offset,):
                self.group_offset = offset
            case _:
                raise ValueError(kind)

    def check(self, name, found, *, start=0, is_compacted=False):
        """`found` has the key and the value at each offset of the partition."""
        latest = {key: offset for offset, (key, _) in sorted(found.items())}
        for offset, (key, value) in self.records[name].items():
            is_replaced = is_compacted and offset not in found and latest.get(key, -1) > offset
            assert offset < start or is_replaced or found.get(offset) == (key, value), f"{name} has lost {offset}"
        back = self.gone & {value for _, value in found.values()}
        assert not back, f"{name} has removed records again: {sorted(back)}"
