from collections.abc import Callable

from kstore._native.codec.wire import Program
from kstore.coordinator.group.offsets_core import Entry, OffsetAndMetadata

def encode_offsets(
    group_id: str, entries: list[Entry], key_program: Program, value_program_of: Callable[[OffsetAndMetadata], Program]
) -> list[tuple[bytes, bytes | None]]: ...
