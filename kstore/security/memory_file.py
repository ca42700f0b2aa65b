"""A secret as a file in memory, for code that reads only paths. It never reaches a file system."""

import os
from collections.abc import Iterator
from contextlib import contextmanager

MFD_CLOEXEC = 1


@contextmanager
def memory_file(content: bytes) -> Iterator[str]:
    """Gives a path that is valid in this process, until the block ends."""
    with open(_create_descriptor(), "wb") as file:
        file.write(content)
        file.flush()
        yield f"/proc/self/fd/{file.fileno()}"


def _create_descriptor() -> int:
    if hasattr(os, "memfd_create"):
        return os.memfd_create("kstore")
    # A Python that was built for an old glibc, such as conda's, lacks the function although the system has it.
    import ctypes

    descriptor: int = ctypes.CDLL(None, use_errno=True).memfd_create(b"kstore", MFD_CLOEXEC)
    if descriptor < 0:
        raise OSError(ctypes.get_errno(), os.strerror(ctypes.get_errno()))
    return descriptor
