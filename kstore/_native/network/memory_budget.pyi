"""The memory that connections share for incomplete requests."""

class BufferOwner:
    """The part of a connection that the budget knows."""

class Pool:
    """Memory for incomplete requests. Above `limit`, only one connection may take more."""

    def __init__(self, limit: int) -> None: ...
    @property
    def limit(self) -> int: ...
    @property
    def used(self) -> int: ...
    @property
    def privileged(self) -> BufferOwner | None:
        """The connection that may take more although the limit is reached."""

class MemoryBudget:
    """Limit on the incomplete requests of all connections together, in bytes.

    One half is for large frames, the other for small ones. The first buffer of a connection does not count.
    """

    def __init__(self, limit: int) -> None:
        """Creates the budget. A limit of 0 or less means no limit."""

    @property
    def limit(self) -> int: ...
    @property
    def used(self) -> int: ...
    @property
    def small(self) -> Pool: ...
    @property
    def large(self) -> Pool: ...
    @property
    def is_contended(self) -> bool:
        """True if a connection waits for memory."""

    def is_privileged(self, connection: BufferOwner) -> bool:
        """True if the connection may take more although a limit is reached."""
