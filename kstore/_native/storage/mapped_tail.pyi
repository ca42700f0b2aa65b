PIECE_BYTES: int
UNFINISHED: int

class MappedTail: ...
