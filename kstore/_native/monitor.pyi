"""The lock of an object that a program's threads and signal handlers share.

A call is *reentrant* if it comes from within another call of the same thread: from a signal handler, a logging handler,
a clock or a `__del__`.

| method | signal handlers run | reentrant calls | an unforeseen error |
|---|---|---|---|
| `run_locked`, `wait_until` | at once | work | changes nothing |
| `run_step` | afterwards | raise ReentrantCallError | changes nothing |
| `run_change` | afterwards | raise ReentrantCallError | sets `refusal` and `is_interrupted` |

Foreseen errors are those of kstore, and an OSError of the system.
"""

from collections.abc import Callable
from typing import TypeVar, TypeVarTuple

_Arguments = TypeVarTuple("_Arguments")
_Result = TypeVar("_Result")

class Monitor:
    name: str
    refusal: str | None
    """The reason why the object cannot be used, or None."""

    outer: Monitor | None
    """Another monitor that each wait releases too, because the awaited thread needs it."""

    @property
    def is_interrupted(self) -> bool:
        """True if a change may be half done."""

    @property
    def is_idle(self) -> bool:
        """True if no thread is inside a step or a change. With a `refusal` the end of each notifies all."""

    def reset_lock(self) -> None:
        """Replaces the lock in a forked child, because a thread of the parent may have held it."""

    def check_not_in_step(self) -> None:
        """Raises ReentrantCallError if this thread is inside a step or a change."""

    def hold(self) -> None:
        """Takes the lock until `let_go`, for the hooks of a fork. All other callers use the methods below."""

    def let_go(self) -> None: ...
    def run_locked(self, function: Callable[[*_Arguments], _Result], *arguments: *_Arguments) -> _Result:
        """Calls a function that keeps the object consistent at each of its instructions."""

    def run_if_free(self, function: Callable[[], object]) -> None:
        """As `run_locked`, but does nothing if another thread holds the lock."""

    def run_step(self, function: Callable[[*_Arguments], _Result], *arguments: *_Arguments) -> _Result:
        """Calls a function that may be left at any point, but that no other call may come between."""

    def run_change(self, function: Callable[[*_Arguments], _Result], *arguments: *_Arguments) -> _Result:
        """Calls a function that has to run to its end."""

    def run_unlocked(self, function: Callable[[*_Arguments], _Result], *arguments: *_Arguments) -> _Result:
        """Releases the lock during the call, if this thread holds it."""

    def wait_until(self, predicate: Callable[[], object], timeout_s: float | None = None) -> bool:
        """Calls `predicate` with the lock, now and after each `notify_all`. False after `timeout_s`."""

    def notify_all(self) -> int: ...
    def postpone(self, function: Callable[[], object]) -> bool:
        """Calls `function` after the step or change that this thread is in. False, and no call, if it is in none."""

    def run_to_end(self, function: Callable[[], object]) -> None:
        """Calls a function that closes the object, without the lock. Signal handlers run afterwards.

        After an unforeseen error the function is called again, and then the error is raised. Inside a step the call
        is postponed to the end of that step.
        """
