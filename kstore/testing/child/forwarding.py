"""Lets an object in the test's process stand in for an object of the same class in the child.

A stand-in has no state of its own. Its methods with `@forwarded` run in the child, and all others in the test's
process. So the modules of these classes must not import the broker before a forwarded method needs it.
"""

import functools
from collections.abc import Callable
from typing import TYPE_CHECKING, Any, ClassVar, Protocol, cast


class Remote(Protocol):
    """An object in the child."""

    def use(self, name: str, /, *arguments: object, **options: object) -> Any:
        """Calls the method with this name, or reads the attribute."""


class Forwarding:
    # It is set only in a stand-in.
    _remote: Remote | None = None
    # The plain attributes that a stand-in reads and writes in the child.
    _forwarded_attributes: ClassVar[tuple[str, ...]] = ()

    if not TYPE_CHECKING:  # mypy would accept any name

        def __getattr__(self, name: str) -> object:
            if self._remote is not None and name in self._forwarded_attributes:
                return self._remote.use(name)
            return super().__getattribute__(name)

        def __setattr__(self, name: str, value: object) -> None:
            if self._remote is not None and name in self._forwarded_attributes:
                self._remote.use("__setattr__", name, value)
            else:
                super().__setattr__(name, value)


def forwarded[Method: Callable[..., object]](method: Method) -> Method:
    """Makes a stand-in run the method in the child. For a property, write it below `@property`."""

    @functools.wraps(method)
    def call(self: Forwarding, /, *arguments: object, **options: object) -> object:
        __tracebackhide__ = True
        if self._remote is None:
            return method(self, *arguments, **options)
        return self._remote.use(method.__name__, *arguments, **options)

    return cast("Method", call)
