from collections.abc import Buffer

def plain_bytes(
    records: Buffer, position: int, size: int, next_offset: int, epoch: int, high_watermark: int
) -> int: ...
