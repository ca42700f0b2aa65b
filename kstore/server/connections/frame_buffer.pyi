from collections.abc import Buffer

from kstore.server.connections.memory_budget import BudgetedBuffer, MemoryBudget

class EncryptedStream:
    def receive(self, buffer: Buffer, position: int, room: int) -> int: ...

class FrameBuffer(BudgetedBuffer):
    def __init__(self, budget: MemoryBudget, max_frame: int) -> None: ...
