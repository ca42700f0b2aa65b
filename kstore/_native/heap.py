"""Advice for the allocator of the C library."""


def keep_freed_pieces(total_size: int) -> None:
    """Makes glibc keep so many bytes of freed pieces, whose page faults would otherwise cost as much as decoding lz4.

    Each piece is allocated anew, and several exist at a time. glibc returns free memory to the kernel when it exceeds
    twice the largest block that was ever freed (M_MMAP_THRESHOLD in mallopt(3)). So this frees a larger block, without
    touching it. Unlike `mallopt`, that overrides no setting of the program.
    """
    bytes(total_size // 2)
