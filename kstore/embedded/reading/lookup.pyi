from typing import final

from kstore._native.batches.record import Record
from kstore._native.storage.file_records import FileRecords

@final
class Place: ...

def find_record(records: FileRecords, position: int, offset: int) -> Record | None: ...
