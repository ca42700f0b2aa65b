"""Frees the annotations of kstore's functions, which only type checkers need.

Python keeps the annotations of each function as the code of a second function (PEP 649), so a broker holds several
thousand of those. Only `kstore-server` may drop them: the fixtures and the programs that use the library read some.
"""

import sys
from collections.abc import Iterator
from types import FunctionType, ModuleType


class AnnotationDropper:
    """The freed memory lies between other objects, so the process cannot return it. But the next import reuses it."""

    def __init__(self) -> None:
        self._visited: set[str] = set()

    def visit_new_modules(self) -> None:
        """Drops the annotations in the modules of kstore that were imported since the last call."""
        for name in sys.modules.keys() - self._visited:
            self._visited.add(name)
            if name.startswith("kstore.") and (module := sys.modules.get(name)) is not None:
                for function in _functions_of(module):
                    function.__annotate__ = None


def _functions_of(module: ModuleType) -> Iterator[FunctionType]:
    """The functions and methods that the module defines. A class keeps the annotations of its fields."""
    members = list(vars(module).values())  # a copy, because another thread may still be importing the module
    classes = [each for each in members if isinstance(each, type) and each.__module__ == module.__name__]
    for defined in classes:
        members += vars(defined).values()
    for member in members:
        function = member.fget if isinstance(member, property) else member
        if isinstance(function, FunctionType) and function.__module__ == module.__name__:
            yield function
