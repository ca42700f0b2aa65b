"""Terms of the controller, with a dictionary instead of ZooKeeper."""

import asyncio
from collections.abc import Awaitable, Callable, Iterable, Mapping
from pathlib import Path
from types import SimpleNamespace
from typing import Any
from unittest.mock import patch

import pytest

from kstore._native.system_clock import SystemClock
from kstore.cluster.controller.alter_partition import UNKNOWN_EPOCH, IsrProposal
from kstore.cluster.controller.broker_requests import BrokerRequest
from kstore.cluster.controller.controller_decisions import PREFERRED, UNCLEAN
from kstore.cluster.controller.log_comparison import LogEnd, LogEndQuery
from kstore.cluster.image import BrokerEndpoint, BrokerImage, ClusterImage, PartitionImage, TopicImage
from kstore.cluster.zk.cluster_znodes import assignment_of, new_partition
from kstore.cluster.zk.configs import Resource, StoredConfig
from kstore.cluster.zk.znodes import ControllerEpoch, TopicAssignment
from kstore.errors import (
    CorruptMetadataError,
    InvalidTopicError,
    KafkaError,
    NotControllerError,
    PartlyRefusedError,
    UnknownTopicOrPartitionError,
)
from kstore.log.topic_keys import MIN_ISR_BY_REPLICAS
from kstore.model import TopicPartition
from kstore.protocol.messages.metadata_records import PartitionRecord
from kstore.protocol.messages.stop_replica import StopReplicaRequest
from kstore.server.backends.zookeeper.controller.controller_api import DECISIONS_AT_ONCE, decide_reassignments
from kstore.server.backends.zookeeper.controller.controller_election import ControllerElection
from kstore.server.config.properties_file import Property
from kstore.server.config.server_config import ServerConfig
from tests.cluster.zk.memory_session import memory_session
from tests.executed_lines import executed_lines

ID = bytes(15) + b"\x07"


KEY = TopicPartition("orders", 0)


class FakeStore:
    """The contents of ZooKeeper. The next calls that read the topics raise `failures`."""

    def __init__(self) -> None:
        self.held_by: int | None = None
        self.epoch = 0
        self.there: dict[str, TopicImage] = {}
        self.deletion_requests: list[str] = []
        self.removed: list[str] = []
        self.failures: list[Exception] = []
        self.alive: dict[int, BrokerImage] = {}
        self.assigned: list[TopicAssignment] = []
        # Callbacks that fire when /controller changes.
        self.watchers: list[Callable[[], None]] = []

    async def controller_id(self, *, watcher: Any = None) -> int | None:
        self.watchers.append(watcher)
        return self.held_by

    async def elect(self, broker_id: int, now_ms: int) -> ControllerEpoch | None:
        self.held_by, self.epoch = broker_id, self.epoch + 1
        return ControllerEpoch(self.epoch, self.epoch)

    async def step_down(self) -> bool:
        self.held_by = None
        return True

    async def brokers(self, *, watcher: Any = None) -> dict[int, BrokerImage]:
        return self.alive

    async def topic_names(self, *, watcher: Any = None) -> list[str]:
        return list(self.there)

    async def topics(self, names: Iterable[str], *, watcher: Any = None) -> dict[str, TopicImage]:
        if self.failures:
            raise self.failures.pop()
        return {name: self.there[name] for name in names if name in self.there}

    async def assignments(self, names: Iterable[str], *, watcher: Any = None) -> dict[str, TopicAssignment]:
        return {name: assignment_of(self.there[name]) for name in names if name in self.there}

    async def topics_to_delete(self, *, watcher: Any = None) -> list[str]:
        return list(self.deletion_requests)

    async def request_deletion(self, name: str) -> None:
        self.deletion_requests.append(name)

    async def refuse_deletion(self, name: str, controller_epoch: ControllerEpoch) -> None:
        self.deletion_requests.remove(name)

    async def delete_topics(self, names: list[str], controller_epoch: ControllerEpoch) -> None:
        for name in names:
            self.deletion_requests.remove(name)
        self.removed += names

    async def write_states(
        self, states: Mapping[TopicPartition, PartitionImage], controller_epoch: ControllerEpoch
    ) -> dict[Any, int]:
        return {key: state.partition_epoch + 1 for key, state in states.items()}

    async def change_assignment(self, name: str, change: Any, controller_epoch: ControllerEpoch) -> Any:
        self.assigned.append(change(assignment_of(self.there[name])))
        return self.assigned[-1]


class FakeAdminZnodes:
    async def log_dir_events(self, *, watcher: Any = None) -> dict[str, Any]:
        return {}

    async def isr_changes(self, *, watcher: Any = None) -> dict[str, Any]:
        return {}

    async def reassignment(self, *, watcher: Any = None) -> dict[TopicPartition, Any]:
        return {}

    async def preferred_election(self, *, watcher: Any = None) -> None:
        return None

    async def delete_notifications(self, found: Any, controller_epoch: ControllerEpoch) -> None: ...

    async def remove_reassignment(self, done: Any, controller_epoch: ControllerEpoch) -> None: ...


class FakeConfigs:
    def __init__(self) -> None:
        self.damaged: set[str] = set()
        self.stored: dict[str, dict[str, str]] = {}

    async def read(self, resources: Iterable[Resource]) -> dict[Resource, StoredConfig]:
        wanted = list(resources)
        if self.damaged.intersection(name for _, name in wanted):
            raise CorruptMetadataError("no JSON")
        return {resource: StoredConfig(self.stored.get(resource[1], {})) for resource in wanted}


class Scene:
    def __init__(self, directory: Path, properties: Mapping[str, str]) -> None:
        self.cluster_znodes = FakeStore()
        self._tasks: set[asyncio.Task[None]] = set()
        own = {"broker.id": "1", "zookeeper.connect": "unused", "log.dirs": str(directory)}
        self.configs = FakeConfigs()
        context = self.context = SimpleNamespace(
            node_id=1,
            cluster_id="cluster",
            client_security=lambda _listener: None,
            clock=SystemClock(),
            loop=asyncio.get_running_loop(),
            config=ServerConfig([Property(key, value, "test") for key, value in (own | dict(properties)).items()]),
            start_task=self._start_task,
            hung_disks=SimpleNamespace(is_leaving=False),
        )
        member = SimpleNamespace(
            session=memory_session(),
            cluster_znodes=self.cluster_znodes,
            admin_znodes=FakeAdminZnodes(),
            configs=self.configs,
            image=ClusterImage(),
            is_stopping=False,
            on_controller_changed=lambda controller_id: None,
        )
        self.controller = ControllerElection(context, member)  # type: ignore[arg-type]

    def _start_task(self, work: Any) -> asyncio.Task[None]:
        task = asyncio.get_running_loop().create_task(work)
        self._tasks.add(task)
        return task

    async def at_rest(self) -> None:
        """Waits for all tasks, and raises the exception of a failed one."""
        await asyncio.gather(*self._tasks)

    def end(self) -> None:
        self.controller.stop()
        for task in self._tasks:
            task.cancel()


def played(
    directory: Path, story: Callable[[Scene], Awaitable[None]], properties: Mapping[str, str] | None = None
) -> None:
    async def play() -> None:
        scene = Scene(directory, properties or {})
        try:
            await asyncio.wait_for(story(scene), 30)
        finally:
            scene.end()

    asyncio.run(play())


def topic(*replicas: int) -> TopicImage:
    return TopicImage("orders", ID, {0: new_partition(replicas)})


@pytest.mark.parametrize("error", [KeyError("odd"), UnknownTopicOrPartitionError("a topic went while it was read")])
def test_failed_start_of_term_is_retried(tmp_path: Path, error: Exception, monkeypatch: pytest.MonkeyPatch) -> None:
    """The broker must release /controller, because otherwise no working controller could be elected."""
    monkeypatch.setattr("kstore.server.backends.zookeeper.controller.term.PAUSE_S", 0)
    monkeypatch.setattr("kstore.server.backends.zookeeper.controller.controller_election.CHECK_AGAIN_S", 0)

    async def story(scene: Scene) -> None:
        scene.cluster_znodes.failures.append(error)
        await scene.controller.check()
        assert (scene.controller.is_active, scene.cluster_znodes.held_by) == (False, None)
        while not scene.controller.is_active:
            await asyncio.sleep(0)
        assert (scene.cluster_znodes.held_by, scene.controller.term.controller_epoch.epoch) == (1, 2)

    played(tmp_path, story)


def test_failed_event_ends_term_but_refusal_does_not(tmp_path: Path) -> None:
    async def story(scene: Scene) -> None:
        async def fails(_decisions: object) -> None:
            raise UnknownTopicOrPartitionError("its topic is gone")

        await scene.controller.check()
        with pytest.raises(KafkaError, match="refused"):
            async with scene.controller.term.event():
                raise UnknownTopicOrPartitionError("a wish is refused")
        assert scene.controller.is_active
        await scene.controller.term.run(fails)
        assert (scene.controller.is_active, scene.cluster_znodes.held_by) == (False, None)
        with pytest.raises(NotControllerError):
            async with scene.controller.term.event():
                pass

    played(tmp_path, story)


def test_new_controller_respects_delete_topic_enable(tmp_path: Path) -> None:
    """The setting also applies to deletion requests from before the election."""

    async def story(scene: Scene) -> None:
        scene.cluster_znodes.there = {"orders": topic(1)}
        scene.cluster_znodes.deletion_requests = ["orders", "gone"]
        await scene.controller.check()
        assert scene.controller.term.decisions().deleting == {}
        assert (scene.cluster_znodes.deletion_requests, scene.cluster_znodes.removed) == ([], [])

    played(tmp_path, story, {"delete.topic.enable": "false"})


def test_new_controller_continues_deletions(tmp_path: Path) -> None:
    async def story(scene: Scene) -> None:
        scene.cluster_znodes.there = {"orders": topic(1)}
        scene.cluster_znodes.deletion_requests = ["orders", "gone"]
        await scene.controller.check()
        assert scene.controller.term.decisions().deleting == {"orders": set()}
        assert scene.cluster_znodes.removed == ["gone"]

    played(tmp_path, story)


def test_topic_being_deleted_gets_no_partitions(tmp_path: Path) -> None:
    """The deletion would wait forever for the new partition's replicas, because no broker creates them."""

    async def story(scene: Scene) -> None:
        scene.cluster_znodes.there = {"orders": topic(1)}
        scene.cluster_znodes.deletion_requests = ["orders"]
        await scene.controller.check()
        more = PartitionRecord(topic_id=ID, partition_id=1, replicas=[1])
        with pytest.raises(PartlyRefusedError) as refused:
            await scene.controller.api.change_topics(lambda _image: [more])
        assert [type(each) for each in refused.value.refusals.values()] == [InvalidTopicError]
        assert list(scene.controller.term.decisions().image.topics["orders"].partitions) == [0]
        assert scene.cluster_znodes.assigned == []

    played(tmp_path, story)


def test_isr_changes_of_all_partitions_cost_no_more_than_their_number(tmp_path: Path) -> None:
    """A broker that has restarted joins all ISRs in a few requests."""
    counts = []

    async def story(scene: Scene, size: int) -> None:
        state = PartitionImage((1, 2), isr=(1,), leader=1, leader_epoch=0, partition_epoch=0)
        scene.cluster_znodes.there = {"orders": TopicImage("orders", ID, dict.fromkeys(range(size), state))}
        scene.cluster_znodes.alive = {id: BrokerImage(id, (), epoch=id) for id in (1, 2)}
        await scene.controller.check()
        proposal = IsrProposal(1, leader_epoch=0, partition_epoch=0, isr=dict.fromkeys((1, 2), UNKNOWN_EPOCH))
        proposals = {TopicPartition("orders", index): proposal for index in range(size)}
        with executed_lines() as lines:
            results = await scene.controller.api.alter_partitions(proposals, broker_epoch=1)
        assert results == dict.fromkeys(proposals)
        counts.append(lines.count)

    played(tmp_path, lambda scene: story(scene, 20))
    played(tmp_path, lambda scene: story(scene, 200))
    assert counts[1] <= 10 * counts[0]


def test_reassignments_that_become_ready_together_share_a_write_of_their_topic(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("kstore.server.backends.zookeeper.controller.controller_api.COMPLETIONS_AT_ONCE", 5)
    monkeypatch.setattr("kstore.server.time_slices.SLICE_S", 60)

    async def story(scene: Scene) -> None:
        state = PartitionImage((1, 2), isr=(1,), leader=1, leader_epoch=0, partition_epoch=0, adding_replicas=(2,))
        scene.cluster_znodes.there = {"orders": TopicImage("orders", ID, dict.fromkeys(range(10), state))}
        scene.cluster_znodes.alive = {id: BrokerImage(id, (), epoch=id) for id in (1, 2)}
        await scene.controller.check()
        proposal = IsrProposal(1, leader_epoch=1, partition_epoch=1, isr=dict.fromkeys((1, 2), UNKNOWN_EPOCH))
        for index in range(10):
            await scene.controller.api.alter_partitions({TopicPartition("orders", index): proposal}, broker_epoch=1)
        await scene.at_rest()
        assert (await scene.controller.api.reassignments(), len(scene.cluster_znodes.assigned)) == ({}, 2)

    played(tmp_path, story, {"auto.leader.rebalance.enable": "false"})


def test_reassignment_in_slices_has_the_same_plan(tmp_path: Path) -> None:
    async def story(scene: Scene) -> None:
        size = 2 * DECISIONS_AT_ONCE + 1
        state = PartitionImage((1, 2), isr=(1, 2), leader=1, leader_epoch=0, partition_epoch=0)
        scene.cluster_znodes.there = {"orders": TopicImage("orders", ID, dict.fromkeys(range(size), state))}
        scene.cluster_znodes.alive = {id: BrokerImage(id, (), epoch=id) for id in (1, 2, 3)}
        await scene.controller.check()
        choices = [(1,), (1, 3), (1, 2), None]
        targets = {TopicPartition("orders", index): choices[index % len(choices)] for index in range(size)}
        decisions = scene.controller.term.decisions()
        plan, refusals = await decide_reassignments(decisions, targets)
        whole_plan, whole_refusals = decisions.alter_reassignments(targets)
        assert plan.stop
        assert (plan, refusals.keys()) == (whole_plan, whole_refusals.keys())

    played(tmp_path, story)


def test_damaged_configuration_forbids_unclean_election_of_its_topic_only(tmp_path: Path) -> None:
    """An unreadable topic configuration must not end the controller's term."""

    async def story(scene: Scene) -> None:
        key = "unclean.leader.election.enable"
        scene.configs.stored = {"yes": {key: "true"}, "no": {}, "odd": {key: "perhaps"}}
        scene.configs.damaged = {"damaged"}
        allowed = await scene.controller.executor._durability.topics_allowing_unclean(["damaged", "yes", "no", "odd"])
        assert allowed == {"yes"}

    played(tmp_path, story)


def test_changed_broker_defaults_count_at_the_next_election(tmp_path: Path) -> None:
    """`context.config` is replaced by each dynamic change. A controller with the old defaults could elect a log that
    lacks acknowledged records."""

    async def story(scene: Scene) -> None:
        durability = scene.controller.executor._durability
        assert await durability.guaranteed_copies(["orders"]) == {"orders": MIN_ISR_BY_REPLICAS}
        changed = [Property("min.insync.replicas", "2", "test"), Property("broker.id", "1", "test")]
        changed.append(Property("log.dirs", str(tmp_path), "test"))
        scene.context.config = ServerConfig(changed)
        assert await durability.guaranteed_copies(["orders"]) == {"orders": 2}
        scene.context.config = ServerConfig([*changed, Property("unclean.leader.election.enable", "true", "test")])
        assert await durability.topics_allowing_unclean(["orders"]) == {"orders"}

    played(tmp_path, story)


def test_removed_replicas_are_stopped_before_the_assignment_is_written(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """In the other order, a controller that dies between the two steps would leave a replica undeleted."""

    async def story(scene: Scene) -> None:
        cluster_znodes = scene.cluster_znodes
        cluster_znodes.alive = {
            id: BrokerImage(id, (BrokerEndpoint("PLAINTEXT", "127.0.0.1", 1),), None, id) for id in (1, 2)
        }
        moving = PartitionImage((1, 2), isr=(1, 2), leader=1, leader_epoch=3, partition_epoch=4, removing_replicas=(2,))
        cluster_znodes.there = {"orders": TopicImage("orders", ID, {0: moving})}
        assigned_when_sent: list[int] = []

        def send(requests: Iterable[BrokerRequest]) -> list[Any]:
            if any(isinstance(request.message, StopReplicaRequest) for request in requests):
                assigned_when_sent.append(len(cluster_znodes.assigned))
            return []

        monkeypatch.setattr(scene.controller.executor, "send", send)
        await scene.controller.check()
        assert assigned_when_sent == [0]
        assert [(each.partitions, each.removing) for each in cluster_znodes.assigned] == [({0: (1,)}, {})]

    played(tmp_path, story)


def test_several_fired_watches_cause_one_check(tmp_path: Path) -> None:
    """Each check sets a new watch, so one check per fired watch would make the watches accumulate."""

    async def story(scene: Scene) -> None:
        for _ in range(3):
            await scene.controller.check()
        fired, scene.cluster_znodes.watchers = scene.cluster_znodes.watchers, []
        assert len(fired) == 3
        for watcher in fired:
            watcher()
        while not scene.cluster_znodes.watchers:
            await asyncio.sleep(0)
        await scene.controller.check()
        assert len(scene.cluster_znodes.watchers) == 2
        # A watch that fires later causes a check again.
        scene.cluster_znodes.watchers[0]()
        while len(scene.cluster_znodes.watchers) < 3:
            await asyncio.sleep(0)

    played(tmp_path, story)


# --- election of the most complete log (rule last-replica-standing) ---


class Replicas:
    """Responds to log end queries with `answers`, in order. The last answer is repeated."""

    def __init__(self, scene: Scene, monkeypatch: pytest.MonkeyPatch, *answers: Any) -> None:
        self._answers = list(answers)
        self.asked: list[frozenset[int]] = []
        monkeypatch.setattr("kstore.server.backends.zookeeper.controller.executor.query_log_ends", self._query)
        monkeypatch.setattr("kstore.server.backends.zookeeper.controller.executor.MIN_PAUSE_S", 0)
        # No other broker gets requests.
        monkeypatch.setattr(scene.controller.executor, "sync_channels", lambda brokers: None)

    async def _query(self, queries: Mapping[TopicPartition, LogEndQuery], *_: Any, **__: Any) -> Any:
        self.asked.append(queries[KEY].replicas)
        answer = self._answers.pop(0) if len(self._answers) > 1 else self._answers[0]
        if isinstance(answer, Exception):
            raise answer
        return {KEY: {replica: LogEnd(2, end) for replica, end in answer.items()}}


def compared(
    directory: Path, monkeypatch: pytest.MonkeyPatch, *answers: Any, copies: int = 2
) -> tuple[list[frozenset[int]], int]:
    """Returns the brokers queried in each round of the comparison, and the elected leader.

    Broker 2 was the only ISR member and is back after a machine crash. Broker 1 is alive, and broker 3 is down.
    """
    found: list[tuple[list[frozenset[int]], int]] = []

    async def story(scene: Scene) -> None:
        lost = PartitionImage((1, 2, 3), (2,), leader=-1, leader_epoch=3, partition_epoch=4, incarnations={2: "before"})
        scene.cluster_znodes.there = {"orders": TopicImage("orders", ID, {0: lost})}
        endpoints = (BrokerEndpoint("PLAINTEXT", "127.0.0.1", 1),)
        scene.cluster_znodes.alive = {id: BrokerImage(id, endpoints, None, id, "after") for id in (1, 2)}
        scene.configs.stored = {"orders": {"min.insync.replicas": str(copies)}}
        replicas = Replicas(scene, monkeypatch, *answers)
        await scene.controller.check()
        await scene.at_rest()
        state = scene.controller.term.decisions().state(KEY)
        assert state is not None
        found.append((replicas.asked, state.leader))

    played(directory, story, {"auto.leader.rebalance.enable": "false"})
    return found[0]


BOTH = frozenset({1, 2})


def test_silent_live_replica_is_asked_again(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    assert compared(tmp_path, monkeypatch, {}, {2: 5}, {2: 5, 1: 7}, copies=1) == ([BOTH] * 3, 1)


def test_comparison_ends_when_all_live_replicas_have_replied(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """It ends even though no leader can be elected. An absent replica is queried when it returns."""
    assert compared(tmp_path, monkeypatch, {2: 5, 1: 4}) == ([BOTH], -1)


def test_malformed_reply_does_not_end_comparison(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    assert compared(tmp_path, monkeypatch, KeyError("odd"), {2: 5, 1: 4}) == ([BOTH] * 2, -1)


def test_unclean_election_asks_for_log_ends_first(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    async def story(scene: Scene) -> None:
        lost = PartitionImage((3, 1, 2), (3,), leader=-1, leader_epoch=3, partition_epoch=4)
        scene.cluster_znodes.there = {"orders": TopicImage("orders", ID, {0: lost})}
        scene.cluster_znodes.alive = {
            id: BrokerImage(id, (BrokerEndpoint("PLAINTEXT", "h", 1),), None, id) for id in (1, 2)
        }
        replicas = Replicas(scene, monkeypatch, {1: 4, 2: 5})
        await scene.controller.check()
        elect = scene.controller.api.elect_leaders
        assert list(await elect(PREFERRED, None)) == [KEY]
        assert replicas.asked == []
        assert await elect(UNCLEAN, [KEY]) == {KEY: None}
        assert replicas.asked == [BOTH]
        state = scene.controller.term.decisions().state(KEY)
        assert state is not None
        assert (state.leader, state.isr) == (2, (2,))

    played(tmp_path, story)


def test_states_are_read_again_only_for_a_topic_that_has_grown(tmp_path: Path) -> None:
    async def story(scene: Scene) -> None:
        scene.cluster_znodes.there["orders"] = topic(1)
        await scene.controller.check()
        decisions, watches = scene.controller.term.decisions(), scene.controller.watches
        with patch.object(scene.cluster_znodes, "topics", wraps=scene.cluster_znodes.topics) as read:
            await watches._add_partitions(decisions, ["orders"])
            scene.cluster_znodes.there["orders"] = TopicImage("orders", ID, dict.fromkeys((0, 1), new_partition((1,))))
            await watches._add_partitions(decisions, ["orders"])
        assert [call.args[0] for call in read.call_args_list] == [[], ["orders"]]
        assert len(decisions.image.topics["orders"].partitions) == 2

    played(tmp_path, story)


def test_term_that_ends_in_a_pause_of_its_first_plan_writes_nothing(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("kstore.server.time_slices.SLICE_S", -1)

    async def story(scene: Scene) -> None:
        scene.cluster_znodes.there["orders"], scene.cluster_znodes.alive = topic(1), {1: BrokerImage(1, (), epoch=5)}
        asyncio.get_running_loop().call_soon(scene.controller.resign, "the session has expired")
        with patch.object(scene.cluster_znodes, "write_states") as write_states:
            await scene.controller.check()
        assert not scene.controller.is_active
        write_states.assert_not_called()

    played(tmp_path, story)
