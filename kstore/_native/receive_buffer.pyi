"""A receive buffer that is reused. It knows whether earlier content is still in use."""

from typing import final

@final
class ReceiveBuffer:
    """`size` writable bytes with undefined content.

    New memory costs the kernel as much time as receiving the bytes. Therefore the next large response is received into
    the same buffer.
    """

    def __init__(self, size: int) -> None:
        """Allocates the buffer. Raises MemoryError."""

    @property
    def size(self) -> int: ...
    @property
    def has_views(self) -> bool:
        """True if a memoryview of it, or an object with one, still exists."""

    def __buffer__(self, flags: int, /) -> memoryview: ...
