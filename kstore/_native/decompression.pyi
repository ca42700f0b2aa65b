from collections.abc import Iterator

from kstore._native.compression import Buffer

PIECE_SIZE: int

def decompress(codec: int, data: Buffer, max_bytes: int | None = None) -> Buffer: ...
def decompress_pieces(codec: int, data: Buffer, max_bytes: int | None = None, position: int = 0) -> Iterator[bytes]: ...
