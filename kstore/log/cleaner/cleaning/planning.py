"""The first step of a cleaning: reads the log once, and marks the records to remove (ks_plan.h).

The keys of the dirty part go into a map, and those of the clean part are looked up in it. If the dirty keys do not fit,
the keys of both parts go through a scratch file. Without room for that, the plan ends at the first key that does not
fit, and the next cleaning continues there.
"""

import logging
from collections.abc import Generator, Iterator, Sequence
from contextlib import closing

from kstore._native.storage.plan import ENTRY_SIZE, Plan
from kstore.log.cleaner.cleaning.scratch import Scratch, ScratchError
from kstore.log.cleaner.cleaning.sources import Rules, Source, SourceReader
from kstore.log.cleaner.config import CleanerConfig

logger = logging.getLogger(__name__)


class Planning:
    """After `run`, the plan has decided on all records below `end_offset`."""

    def __init__(
        self, reader: SourceReader, sources: Sequence[Source], dirty_offset: int, end_offset: int, config: CleanerConfig
    ) -> None:
        self._reader = reader
        self._sources = sources
        self._dirty_offset = min(dirty_offset, end_offset)
        self._config = config
        self.end_offset = end_offset
        self.map_used = 0.0
        self.scratch_bytes = 0

    def run(self, rules: Rules, *, may_spill: bool = True) -> Generator[str, None, Plan]:
        try:
            return (yield from self._attempt(rules, may_spill=may_spill))
        except ScratchError as error:
            path = self._reader.directory.path
            logger.warning("%s: compaction takes several runs, because it has no scratch file: %s", path, error)
        return (yield from self._attempt(rules, may_spill=False))

    def _attempt(self, rules: Rules, *, may_spill: bool) -> Generator[str, None, Plan]:
        most_keys = self.end_offset - self._dirty_offset
        load_factor = min(max(self._config.load_factor, 0.01), 1.0)
        all_slots = max(2, self._config.map_size // ENTRY_SIZE)
        # A search for a missing key is long in a map that is nearly full.
        plan = Plan(rules, min(all_slots, int(2 * most_keys / load_factor) + 2), load_factor)
        try:
            with closing(Scratch(self._reader.directory, plan, most_keys, self._reader.slices)) as scratch:
                is_all_dirty = self._dirty_offset <= self._sources[0].base_offset
                plan.begin_part(self._dirty_offset, self.end_offset, is_first=is_all_dirty)
                yield from self._read_part(plan, scratch if may_spill else None, is_clean=False)
                self.map_used = 1.0 if scratch.size else min(1.0, plan.keys / (all_slots * load_factor))
                if scratch.size:
                    yield from scratch.spill(is_clean=False)
                plan.begin_part(0, self._dirty_offset, is_first=True, only_looks_up=not scratch.size)
                yield from self._read_part(plan, scratch, is_clean=True)
                if scratch.size:
                    yield from scratch.spill(is_clean=True)
                    yield from scratch.merge()
                self.scratch_bytes = scratch.size
        finally:
            plan.finish()
        return plan

    def _read_part(self, plan: Plan, scratch: Scratch | None, *, is_clean: bool) -> Iterator[str]:
        for source in self._sources:
            start, end = (0, self._dirty_offset) if is_clean else (self._dirty_offset, self.end_offset)
            if max(start, source.base_offset) >= min(end, source.end_offset):
                continue
            plan.begin_segment(source.base_offset)
            for chunk in self._reader.checked_chunks(source):
                for offset in plan.add(chunk):
                    if scratch is None:
                        self.end_offset = offset
                        plan.end_part_at(offset)
                    else:
                        yield from scratch.spill(is_clean=is_clean)
                yield from self._reader.slices.end_if_full()
