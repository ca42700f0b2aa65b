"""Decides whether a built file is current, by a digest of the options and of the contents that it was built from.

Modification times are not enough. pip reinstalls the `.pxd` files of Cython for each build, so they always look new.
And a change of options modifies no file.
"""

import hashlib
from collections.abc import Iterable, Iterator
from contextlib import contextmanager
from pathlib import Path


class Output:
    def __init__(self, path: Path, options: object, inputs: Iterable[Path]) -> None:
        self.path = path
        contents = sorted((file.name, hashlib.sha256(file.read_bytes()).hexdigest()) for file in inputs)
        self._digest = hashlib.sha256(repr((options, contents)).encode()).hexdigest()
        self._stamp = path.with_name(f"{path.name}.digest")

    def is_current(self) -> bool:
        return self.path.exists() and self._stamp.exists() and self._stamp.read_text() == self._describe()

    @contextmanager
    def building(self) -> Iterator[None]:
        """The file counts as current only after this block has succeeded, so a build may be interrupted."""
        self.path.parent.mkdir(parents=True, exist_ok=True)
        self._stamp.unlink(missing_ok=True)
        self.path.unlink(missing_ok=True)
        yield
        self._stamp.write_text(self._describe())

    def _describe(self) -> str:
        """The size reveals a file that a power cut has emptied."""
        return f"{self._digest} {self.path.stat().st_size}\n"
