from typing import Any

from typing_extensions import Buffer

KINDS: dict[str, int]

class Struct:
    unknown_tags: list[tuple[int, bytes]] | None
    def __init__(self, **fields: object) -> None: ...

class Layout:
    def __init__(self, cls: type[Struct], names: tuple[str, ...], defaults: tuple[object, ...]) -> None: ...
    @property
    def names(self) -> tuple[str, ...]: ...
    @property
    def defaults(self) -> tuple[object, ...]: ...

class Program:
    def __init__(
        self,
        layout: Layout,
        message: str,
        version: int,
        flexible: bool,
        path: str,
        fields: list[tuple[bool, int, int, bool, int, bool, str, Program | None]],
    ) -> None: ...
    @property
    def min_size(self) -> int: ...

def decode(program: Program, buffer: Buffer, position: int, limit: int, trusted: bool = False) -> Any: ...
def encode(program: Program, message: Struct, header: bytes | None = None) -> bytes: ...
