from abc import abstractmethod
from collections.abc import Callable

from kstore.replica.effects import Effect
from kstore.server.waiting.purgatory_core import FetchPurgatory, Purgatory

class EffectsCore:
    is_in_request: bool

    def __init__(
        self, produces: Purgatory, fetches: FetchPurgatory, call_soon: Callable[[Callable[[], None]], object] | None
    ) -> None: ...
    @property
    def produces(self) -> Purgatory: ...
    @property
    def fetches(self) -> FetchPurgatory: ...
    def deliver(self, effects: tuple[Effect, ...]) -> None: ...
    def end_turn(self) -> None: ...

    # The steps that `Effects` in `effects.py` adds:

    @abstractmethod
    def dispatch(self, effect: Effect) -> None:
        """Acts on an effect other than an append or a new high watermark."""
