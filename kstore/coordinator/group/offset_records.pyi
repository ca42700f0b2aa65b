from kstore.coordinator.group.offsets_core import Entry
from kstore.coordinator.writes import Record

OFFSET_KEY_VERSION: int

def offset_records(group_id: str, entries: list[Entry]) -> list[Record]: ...
