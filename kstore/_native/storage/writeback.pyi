from threading import Lock

from kstore._native.storage.file_records import FileRecords

MAX_STEP_FILES: int

def start_writeback(files: list[object]) -> None: ...
def write_back(step: list[tuple[FileRecords, range]], lock: Lock) -> int: ...
