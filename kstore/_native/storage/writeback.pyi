def start_writeback(files: list[object]) -> None:
    """Starts to write the changed pages of each open FileRecords, and skips other objects. Makes nothing durable, and
    raises no error. Any thread may call it."""
