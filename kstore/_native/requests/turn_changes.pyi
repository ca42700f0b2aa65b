"""The appends and the new high watermarks of a turn of the event loop.

At the end of the turn each waiting request is checked once per partition, however many appends there were.
"""

from abc import abstractmethod
from collections.abc import Callable

from kstore._native.requests.purgatory import FetchPurgatory, Purgatory
from kstore.replica.effects import Effect

class TurnChanges:
    is_in_request: bool
    """Set by the request dispatcher: the connection ends the turn after its last request."""

    def __init__(
        self, produces: Purgatory, fetches: FetchPurgatory, call_soon: Callable[[Callable[[], None]], object] | None
    ) -> None:
        """Creates an empty set of changes.

        `call_soon` schedules the end of the turn for changes outside of requests. Without it the owner has to call
        `end_turn`.
        """

    @property
    def produces(self) -> Purgatory: ...
    @property
    def fetches(self) -> FetchPurgatory: ...
    def __call__(self, effects: tuple[Effect, ...]) -> None:
        """Notes appends and new high watermarks, and passes all other effects to `dispatch` of the subclass."""

    def end_turn(self) -> None:
        """Completes the requests that waited for these changes."""

    # The steps that `EffectDispatcher` in `server/requests/effect_dispatcher.py` adds:

    @abstractmethod
    def dispatch(self, effect: Effect) -> None:
        """Acts on an effect other than an append or a new high watermark."""
