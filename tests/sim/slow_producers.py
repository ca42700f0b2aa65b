"""Producers that start just before a fault, and send their first batches during it, several at once.

The first batches are the dangerous ones, because a partition lets an unknown producer start at any sequence. Like
librdkafka, these producers wait long for a response, and treat a success as the acknowledgement of all earlier batches.
"""

import asyncio
import random
from typing import TYPE_CHECKING

from kstore.model import TopicPartition
from tests.sim.clients import Producer
from tests.sim.transactional_producer import NO_RESPONSE, PRODUCE_AGAIN, TransactionalProducer, TransactionFailed
from tests.sim.transactions import Transaction

if TYPE_CHECKING:
    from tests.sim.world import World

# A producer starts this long before its fault.
LEAD_S = 1.0
BATCHES = 5
REQUEST_TIMEOUT_MS = 15_000


def linger_s(choose: random.Random) -> float:
    """The time from the start of a producer to its first batch."""
    return LEAD_S + choose.choice((0.01, 0.5, 6.0)) * choose.random()


class SlowProducer(Producer):
    def __init__(self, world: World, name: str) -> None:
        choose = random.Random(f"slow producer {world.plan.seed} {name}")
        super().__init__(world, name, choose, choose.choice(world.keys), acks=-1, idempotent=True, batches=0)
        self.request_timeout_ms = REQUEST_TIMEOUT_MS

    async def run(self) -> None:
        await self._take_id()
        await self.leader_of(self.key)
        await asyncio.sleep(linger_s(self.choose))
        self._window = [self._new_batch() for _ in range(BATCHES)]
        while self._window:
            await self._send_window()


class SlowTransactionalProducer(TransactionalProducer):
    def __init__(self, world: World, transactional_id: str) -> None:
        super().__init__(world, transactional_id, 0, transactions=1)
        self._timeout_ms = 20_000
        self._late_share = 0.0  # no request is delayed: batches in flight share one connection

    async def _write(self, transaction: Transaction, keys: list[TopicPartition], gives_up_at_s: float) -> None:
        await self.leader_of(keys[0])
        await asyncio.sleep(linger_s(self.choose))
        self.request_timeout_ms, usual_ms = REQUEST_TIMEOUT_MS, self.request_timeout_ms
        try:
            await self._send_window(transaction, keys[0], self.world.loop.now + REQUEST_TIMEOUT_MS / 1000)
        finally:
            self.request_timeout_ms = usual_ms

    async def _send_window(self, transaction: Transaction, key: TopicPartition, gives_up_at_s: float) -> None:
        window = [(sequence, [f"{transaction.name}:{sequence}:".encode()]) for sequence in range(BATCHES)]
        self.world.ledger.sent += BATCHES
        while True:
            codes = [NO_RESPONSE]
            if await self.leader_of(key) is not None:
                codes = await asyncio.gather(*(self._send(transaction, key, *each) for each in window))
            acknowledged = max((place + 1 for place, code in enumerate(codes) if code == 0), default=0)
            for _, values in window[:acknowledged]:
                self.world.ledger.is_next(self.name, key, values)
            del window[:acknowledged]
            if not window:
                return
            if codes[acknowledged] not in PRODUCE_AGAIN or self.world.loop.now > gives_up_at_s:
                raise TransactionFailed(f"Produce {codes[acknowledged]}")
            self.forget_leader(key)
            await self.back_off()

    async def _maybe_be_replaced(self) -> None:
        """This producer has only one transaction, and ends it."""
