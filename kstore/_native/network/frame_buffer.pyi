from kstore._native.network.memory_budget import BudgetedBuffer, MemoryBudget

class FrameBuffer(BudgetedBuffer):
    def __init__(self, budget: MemoryBudget, max_frame: int) -> None: ...
