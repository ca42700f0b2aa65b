from collections.abc import Callable

from kstore.errors import KafkaError
from kstore.model import TopicPartition
from kstore.server.core_context import CoreContext

ALL_REPLICAS: int
TIMEOUT_MS: int

class OwnAppend:
    @property
    def base_offset(self) -> int: ...
    @property
    def error(self) -> KafkaError | None: ...
    @property
    def is_done(self) -> bool: ...

class CoordinatorAppend(OwnAppend):
    def __init__(
        self,
        context: CoreContext,
        acks: int,
        timeout_ms: int,
        *,
        on_done: Callable[[], object],
        on_refusal: Callable[[], object] | None = None,
    ) -> None: ...
    def start(
        self,
        key: TopicPartition,
        batch: bytearray | None,
        *,
        leader_epoch: int | None = None,
        check: Callable[[], None] | None = None,
    ) -> None: ...
