from collections.abc import Buffer
from typing import final

from kstore._native.storage.plan import Plan

@final
class Compactor:
    def __new__(cls, plan: Plan, base_offset: int) -> Compactor: ...
    def compact(self, data: Buffer) -> bytes: ...
    @property
    def is_complete(self) -> bool: ...
