"""Decides whether compaction may explain missing offsets. Brokers, recovery, verify, repair and backups all ask here.

The callers differ only in their evidence:

    caller     is_compacted                                      clean offset   inner gaps
    a broker   by the policy, else unknown: it may have changed  yes            after a scan, those of the segment
    recovery   the same                                          not read yet   those before the gap
    verify     by the metadata log or the cleaner's checkpoint   no             those before the gap
    repair     the same                                          no             those of the segment
    a backup   by the time of the file, else unknown             yes            none, because it has to judge those too
"""


def may_be_compacted(
    *, is_compacted: bool | None, first_offset: int = 0, clean_offset: int = -1, has_inner_gaps: bool = False
) -> bool:
    """`is_compacted` is False only for a log that was never compacted, and None if that is unknown.

    The gap begins at or above `first_offset`. The cleaner has worked up to `clean_offset`. Inner gaps lie between two
    batches of one segment, where a lost file or a lost end leaves none.
    """
    if is_compacted is not None:
        return is_compacted
    return first_offset < clean_offset or has_inner_gaps
