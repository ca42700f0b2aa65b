"""Holds back the program's signal handlers while a change is under way."""

from collections.abc import Callable
from typing import TypeVar, TypeVarTuple

_Arguments = TypeVarTuple("_Arguments")
_Result = TypeVar("_Result")

def uninterrupted(function: Callable[[*_Arguments], _Result], *arguments: *_Arguments) -> _Result:
    """Calls `function`, and then the handlers of the signals that have arrived meanwhile. Their errors are raised."""
