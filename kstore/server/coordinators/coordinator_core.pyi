from abc import abstractmethod
from collections.abc import Callable
from typing import Any

from kstore.server.coordinators.coordinator import Completable
from kstore.server.coordinators.shard_runner_core import ShardRunnerCore

class CoordinatorCore:
    def partition_for(self, key: str) -> int: ...
    def decide(self, key: str, pending: Completable, call: Callable[[Any, int], Any]) -> None: ...

    # The steps that `Coordinator` in `coordinator.py` adds:

    @abstractmethod
    def runner_at(self, index: int) -> ShardRunnerCore:
        """The runner of a partition that is not in `_runners`. Raises NotCoordinatorError."""
