"""A mutant breaks a rule: it replaces a piece of one function's source for the life of the process.

The piece must occur exactly once. If the source changes, the mutant fails and must be updated.

A Python function is replaced in a forked process. A function in a `.pyx` file is compiled again with its module, and a
new process imports that build. In both cases the piece is indented as if the function began in the first column.
"""

import inspect
import multiprocessing
import sys
import tempfile
import textwrap
from collections.abc import Callable, Iterator
from concurrent.futures import ProcessPoolExecutor
from contextlib import contextmanager
from functools import partial
from importlib import import_module
from pathlib import Path
from types import FunctionType
from typing import Any, NamedTuple

from tests.sim.mutants import native

# Starts so many processes that have the mutant.
StartProcesses = Callable[[int], ProcessPoolExecutor]


class Mutant(NamedTuple):
    """`target` is `module:function` or `module:Class.method`, relative to `kstore`.

    `named_tests` detect the mutant if a simulation cannot.
    """

    rule: str
    broken: str
    target: str
    old: str
    new: str
    named_tests: tuple[str, ...] = ()

    @property
    def module(self) -> str:
        return f"kstore.{self.target.partition(':')[0]}"

    @property
    def function(self) -> str:
        return self.target.partition(":")[2]

    @property
    def is_native(self) -> bool:
        return native.source_file(self.module).exists()

    @contextmanager
    def prepared(self) -> Iterator[StartProcesses]:
        """Builds the mutant if it is native. This process and the work tree stay unchanged."""
        made = self.made()
        if not self.is_native:
            yield partial(start_processes, "fork", self._apply)
            return
        with tempfile.TemporaryDirectory(prefix="kstore-mutant-") as scratch:
            library = native.build(self.module, self.function, made, Path(scratch))
            yield partial(start_processes, "spawn", partial(native.install, self.module, library))

    def _apply(self) -> None:
        """Installs the broken Python function for the rest of this process."""
        module, owner, name, original = self._place()
        changed = self.made()
        if owner is module:
            # Change the function itself, because other modules and classes may hold it under their own names.
            original.__code__ = changed.__code__
        else:
            setattr(owner, name, changed)

    def _place(self) -> tuple[Any, Any, str, Any]:
        """Returns the module, the owner, the name and the current object of the target."""
        module = import_module(self.module)
        owner_name, _, name = self.function.rpartition(".")
        owner: Any = getattr(module, owner_name) if owner_name else module
        return module, owner, name, owner.__dict__[name]

    def made(self) -> Any:
        """The broken function, or its source if it is native. Raises LookupError where the piece is not found."""
        if self.is_native:
            return self._replace_piece(native.read_definition(self.module, self.function))
        _, _, name, original = self._place()
        function = original.fget if isinstance(original, property) else original
        source = self._replace_piece(textwrap.dedent(inspect.getsource(function)))
        found: dict[str, Any] = {}
        exec(
            compile("from __future__ import annotations\n" + source, f"<mutant {self.rule}>", "exec"),
            sys.modules[function.__module__].__dict__,
            found,
        )
        changed = found[name]
        assert isinstance(changed, FunctionType | property | classmethod | staticmethod)
        return changed

    def _replace_piece(self, source: str) -> str:
        if source.count(self.old) != 1:
            raise LookupError(f"rule {self.rule}: {self.old!r} is {source.count(self.old)} times in {self.target}")
        return source.replace(self.old, self.new)


def start_processes(method: str, install: Callable[[], None], count: int) -> ProcessPoolExecutor:
    processes = ProcessPoolExecutor(count, multiprocessing.get_context(method), install)
    processes.submit(int).result()  # a failed installation raises here, so it never counts as a detected mutant
    return processes
