"""ISR proposals to the controller: their contents, and when they are retried."""

import asyncio
from collections.abc import Callable
from types import SimpleNamespace
from typing import Any

import pytest

from kstore.errors import BrokerUnreachableError
from kstore.model import TopicPartition
from kstore.protocol.messages.alter_partition import AlterPartitionResponse
from kstore.replica.effects import IsrProposed
from kstore.replica.isr import PendingExpand
from kstore.server.replication import alter_partition_manager as isr_proposals
from kstore.server.replication.alter_partition_manager import AlterPartitionManager

KEY = TopicPartition("orders", 0)
ID = bytes(15) + b"\x01"
PROPOSAL = IsrProposed(KEY, ID, 4, 7, ((1, -1), (2, 50)))
STALE_BROKER_EPOCH, NOT_CONTROLLER, INELIGIBLE = 77, 41, 107


class Leading:
    """A partition that waits for its proposal."""

    def __init__(self) -> None:
        self.leader: Any = SimpleNamespace(
            epoch=4, partition_epoch=7, isr={1}, isr_state=PendingExpand(frozenset({1}), 2)
        )
        self.log = SimpleNamespace(topic_id=ID)
        self.agreed: list[frozenset[int]] = []

    def on_isr_confirmed(self, isr: frozenset[int], **_epochs: int) -> tuple:
        self.agreed.append(isr)
        return ()

    def on_isr_refused(self, error_code: int, proposal: IsrProposed) -> tuple:
        return () if error_code == INELIGIBLE else (proposal,)


class Delivering:
    def __init__(self, scene: Scene) -> None:
        self.scene = scene

    def deliver(self, effects: tuple) -> None:
        for effect in effects:
            self.scene.proposals.add(effect)

    def end_turn(self) -> None:
        pass


class Scene:
    def __init__(self, answers: list[Any], monkeypatch: pytest.MonkeyPatch) -> None:
        self.answers = answers
        self.asked: list[Any] = []
        self.pauses: list[float] = []
        self.partition = Leading()
        self.replicas: Any = SimpleNamespace(
            partitions={KEY: self.partition}, isr_expands=0, isr_shrinks=0, failed_isr_updates=0
        )
        self.member: Any = SimpleNamespace(broker_epoch=10, is_stopping=False, ask_controller=self.ask)
        self.tasks: list[Any] = []
        context: Any = SimpleNamespace(
            node_id=1, replicas=self.replicas, effects=Delivering(self), start_task=self.tasks.append
        )
        self.proposals = AlterPartitionManager(context, self.member)

        async def sleep(seconds: float) -> None:
            if seconds:
                self.pauses.append(seconds)

        monkeypatch.setattr(isr_proposals, "sleep", sleep)

    async def ask(self, request: Any, _version: int, **_options: Any) -> Any:
        self.asked.append(request)
        answer = self.answers.pop(0)
        return answer() if callable(answer) else answer

    def run(self) -> None:
        self.proposals.add(PROPOSAL)
        for task in self.tasks:
            asyncio.run(task)


def part(error_code: int = 0, **fields: Any) -> Any:
    data = AlterPartitionResponse.PartitionData(partition_index=0, error_code=error_code, **fields)
    return AlterPartitionResponse(topics=[AlterPartitionResponse.TopicData(topic_id=ID, partitions=[data])])


AGREED = part(leader_id=1, leader_epoch=4, isr=[1, 2], partition_epoch=8)


def unreachable() -> Any:
    raise BrokerUnreachableError("nobody there")


@pytest.mark.parametrize(
    "refusal",
    [lambda: part(STALE_BROKER_EPOCH), lambda: AlterPartitionResponse(error_code=STALE_BROKER_EPOCH), unreachable],
    ids=["of the partition", "of all", "no answer"],
)
def test_undecided_isr_proposal_is_retried_with_growing_pauses(
    refusal: Callable[[], Any], monkeypatch: pytest.MonkeyPatch
) -> None:
    """Without a back-off, a proposal refused with STALE_BROKER_EPOCH would be retried in a tight loop."""
    scene = Scene([refusal] * 6 + [AGREED], monkeypatch)
    scene.run()
    assert scene.pauses == [0.05, 0.1, 0.2, 0.4, 0.5, 0.5]
    assert scene.partition.agreed == [frozenset({1, 2})]
    assert (scene.replicas.isr_expands, scene.replicas.isr_shrinks) == (1, 0)


def test_isr_proposal_has_the_broker_epoch_of_a_new_registration(monkeypatch: pytest.MonkeyPatch) -> None:
    def registered_anew() -> Any:
        scene.member.broker_epoch = 11
        return part(STALE_BROKER_EPOCH)

    scene = Scene([registered_anew, AGREED], monkeypatch)
    scene.run()
    assert [request.broker_epoch for request in scene.asked] == [10, 11]


def test_isr_proposal_is_not_retried_after_a_final_refusal(monkeypatch: pytest.MonkeyPatch) -> None:
    scene = Scene([part(INELIGIBLE)], monkeypatch)
    scene.run()
    assert len(scene.asked) == 1
    assert scene.replicas.failed_isr_updates == 1


def test_isr_proposal_of_an_old_epoch_is_not_retried(monkeypatch: pytest.MonkeyPatch) -> None:
    def new_epoch() -> Any:
        scene.partition.leader.epoch = 5
        return AlterPartitionResponse(error_code=NOT_CONTROLLER)

    scene = Scene([new_epoch], monkeypatch)
    scene.run()
    assert len(scene.asked) == 1


@pytest.mark.parametrize(
    "response", [AGREED, part(STALE_BROKER_EPOCH), AlterPartitionResponse(error_code=NOT_CONTROLLER)]
)
def test_late_response_does_not_count_for_a_new_topic_of_the_same_name(
    response: Any, monkeypatch: pytest.MonkeyPatch
) -> None:
    def created_again() -> Any:
        scene.partition.log.topic_id = bytes(15) + b"\x02"
        return response

    scene = Scene([created_again], monkeypatch)
    scene.run()
    assert (scene.partition.agreed, len(scene.asked), scene.replicas.failed_isr_updates) == ([], 1, 0)


def test_many_proposals_are_sent_in_several_requests(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(isr_proposals, "MAX_PROPOSALS", 2)
    scene = Scene([unreachable, AGREED, AGREED, AGREED], monkeypatch)
    for name in ("gone", "also gone", "a", "b", "c", "d"):
        if "gone" not in name:
            scene.replicas.partitions[name, 0] = Leading()
        scene.proposals.add(IsrProposed(TopicPartition(name, 0), ID, 4, 7, PROPOSAL.isr))
    scene.run()
    assert [len(request.topics[0].partitions) for request in scene.asked] == [2, 2, 2, 1]
    assert all(len(partition.agreed) == 1 for partition in scene.replicas.partitions.values())
