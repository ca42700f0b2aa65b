"""Batches that were just appended, for the consumers that wait for them. They need no system call then."""

class RecentRecords:
    """The last batches of the logs of one directory, as long as they are small: up to 1 MiB."""

    @property
    def memory(self) -> int:
        """The memory that the cached batches use, in bytes."""
