"""A closing fault in which the disks of all brokers fill under load, at once or one after the other.

Some brokers then restart on their full disks. Without any new space, a group must be able to commit, all records must
become readable, and all transactions must end (rule full-disk).
"""

import random
from typing import TYPE_CHECKING

from kstore.model import GROUPS_TOPIC, TopicPartition
from kstore.protocol.messages.find_coordinator import FindCoordinatorRequest
from kstore.protocol.messages.offset_commit import OffsetCommitRequest
from tests.sim.clients import Client, Producer
from tests.sim.plan import NEVER_S, TOPIC, Event

if TYPE_CHECKING:
    from tests.sim.world import World

FIND_VERSION, COMMIT_VERSION = 2, 8
GROUP = "drainer"
# The time between the first full disk and the last one. In the longest, the first broker leaves its ISRs.
SPREADS_S = (0.0, 2.0, 20.0)
# A stop has ended after this time, and the brokers have noticed their full disks.
SETTLE_S = 8.0


class Committer(Client):
    """Commits one offset, and retries until that succeeds."""

    topic = TOPIC

    async def run(self) -> None:
        kind, key = OffsetCommitRequest, TopicPartition(GROUPS_TOPIC, 0)
        offsets = [kind.OffsetCommitRequestPartition(partition_index=0, committed_offset=0)]
        request = kind(group_id=GROUP, topics=[kind.OffsetCommitRequestTopic(name=self.topic, partitions=offsets)])
        while True:
            await self.ask(self.some_broker(), FindCoordinatorRequest(key=GROUP), FIND_VERSION)  # creates the topic
            if (leader := await self.leader_of(key)) is not None:
                response = await self.ask(leader[0], request, COMMIT_VERSION)
                if response is not None and response.topics[0].partitions[0].error_code == 0:
                    return
            self.forget_leader(key)
            await self.back_off()


class AllDisksFull:
    def __init__(self, world: World) -> None:
        self._world = world
        self._choose = random.Random(f"all disks full {world.plan.seed}")

    def run(self) -> bool:
        """False after a violation. Otherwise the disks have space again, and the cluster has recovered."""
        world = self._world
        world.is_quiet = False
        self._start_load()
        if not (self._fill_disks() and self._restart_brokers()):
            return False
        committer = Committer(world, "committer", self._choose)
        committer.start()
        if not world._wait(lambda: self._broken_promise(committer), "all disks were full"):
            return False
        world.is_quiet = True
        world.disks.full.clear()
        world.faults.mend_all()
        return world._wait(world._missing, "the disks had space again")

    def _start_load(self) -> None:
        world = self._world
        for number, key in enumerate(world.keys):
            for acks in (-1, 1):
                choose = random.Random(f"filler {world.plan.seed} {number} {acks}")
                producer = Producer(world, f"filler{number}:{acks}", choose, key, acks=acks, idempotent=acks == -1)
                world.producers.append(producer)
                producer.start()
        if world.plan.transactional_ids:
            world.start_transactional_producer(f"t{world.plan.transactional_ids}", 0)
        if self._choose.random() < 0.5:  # Otherwise the cluster may get its first group on full disks.
            Committer(world, "early committer", self._choose).start()

    def _fill_disks(self) -> bool:
        world, spread_s = self._world, self._choose.choice(SPREADS_S)
        load_s = self._choose.uniform(2, 5)
        for name in world.broker_names:
            world.later(load_s + spread_s * self._choose.random(), self._fill, name)
        return world._pass(world.loop.now + load_s + spread_s + SETTLE_S)

    def _fill(self, name: str) -> None:
        world = self._world
        world.faults.apply(Event(world.loop.now, "disk full", name, NEVER_S))
        world.disks.full.update(world.disks.directory_of(name, number) for number in range(world.plan.log_dirs))

    def _restart_brokers(self) -> bool:
        world, choose = self._world, self._choose
        for _ in range(choose.randrange(3)):
            kind, for_s = choose.choice(("kill", "stop", "power")), round(choose.uniform(0.5, 8), 2)
            world.faults.apply(Event(world.loop.now, kind, choose.choice(world.broker_names), for_s))
            if not world._pass(world.loop.now + for_s + SETTLE_S):
                return False
        return True

    def _broken_promise(self, committer: Committer) -> str | None:
        world = self._world
        if not committer.is_done:
            return "no offset can be committed"
        for key in world.safe_keys:
            leader_id = world.judge.states[key].leader
            partition = world.broker(f"b{leader_id}").partition(key) if leader_id >= 0 else None
            if partition is None or partition.leader is None:
                return f"{key} has no leader"
            log = partition.log
            if log.high_watermark < log.log_end_offset:
                return f"{key} hides its records from {log.high_watermark} to {log.log_end_offset}"
            if log.last_stable_offset < log.high_watermark:
                return f"the transaction at offset {log.last_stable_offset} of {key} does not end"
        return None
