import os
from typing import final

@final
class FileHandle:
    @property
    def fd(self) -> int: ...

def check_page_cache(directory: str, name: str) -> bool: ...
def modified_ns(path: str | os.PathLike[str]) -> int: ...
