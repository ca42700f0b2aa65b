"""Limits the number of files that stay open after they were read."""

def limit_open_files(count: int | None) -> None:
    """From now on only the last `count` segment and index files that were opened stay open, in the whole process.

    None is no limit. A file that was written stays open until its log releases it.
    """
