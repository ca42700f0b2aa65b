"""Reads and writes the cluster's znodes: registrations, the controller's election, topics and partition states.

Every write of the controller is a transaction that checks the version of /controller_epoch, so a controller that was
replaced while it was paused writes nothing (rule controller-epoch). A partition state is written only if its znode
still has the version that was read (rule compare-and-set).
"""

import asyncio
import logging
from collections.abc import Callable, Mapping, Sequence
from itertools import batched, compress

from kstore.cluster.image import BrokerEndpoint, BrokerImage, PartitionImage, TopicImage
from kstore.cluster.producer_id_blocks import BLOCK_SIZE, next_block_start
from kstore.cluster.zk import znodes
from kstore.cluster.zk.fencing import fenced_multi
from kstore.cluster.zk.pipeline import CALLS_AT_ONCE, pipelined
from kstore.cluster.zk.session import Check, Create, Delete, Operation, OperationFailed, SetData, ZkSession, Znode
from kstore.cluster.zk.znodes import ControllerEpoch, TopicAssignment
from kstore.errors import ConfigError, CorruptMetadataError, SessionLostError, UnknownTopicOrPartitionError
from kstore.model import ZERO_UUID, TopicPartition, random_uuid, uuid_to_text

log = logging.getLogger(__name__)

DAMAGED_TOPIC = "topic %s: ignored, its metadata is damaged: %s"
REGISTER_TRIES = 5
# Znodes per transaction, because a request may have 1 MB (jute.maxbuffer).
STATES_AT_ONCE = 50
DELETED_AT_ONCE = 100
TOPICS_DELETED_AT_ONCE = 50
TRANSACTIONS_AT_ONCE = 20


class ClusterZnodes:
    def __init__(self, session: ZkSession) -> None:
        self.session = session

    # --- the cluster ---

    async def prepare(self) -> None:
        """Creates the persistent znodes."""
        for path in znodes.PERSISTENT:
            await self.session.create(path)
        # Replace empty data by null, which a Kafka controller takes for "no block yet". With empty data it gives out no
        # producer ids.
        block = await self.session.get(znodes.PRODUCER_IDS)
        if block is not None and block.data == b"":
            await self.session.set(znodes.PRODUCER_IDS, None, block.version)

    async def stored_cluster_id(self) -> str | None:
        """Raises CorruptMetadataError."""
        znode = await self.session.get(znodes.CLUSTER_ID)
        return None if znode is None else znodes.parse_cluster_id(znode.data)

    async def cluster_id(self) -> str:
        """The cluster id. The first broker of a new cluster generates it. Raises CorruptMetadataError, ConfigError."""
        while (found := await self.stored_cluster_id()) is None:
            if await self.session.exists(znodes.JOINING):
                raise ConfigError("`kstore cluster join` has not finished: repeat it, and then start this broker")
            await self.session.create(znodes.CLUSTER_ID, znodes.cluster_id_json(uuid_to_text(random_uuid())))
        return found

    # --- brokers ---

    async def generate_broker_id(self, reserved: int) -> int:
        """Generates an unused broker id above `reserved`, because lower ids are for configured ones
        (KafkaServer.generateBrokerId). Each write raises the version of the sequence znode."""
        version = await self.session.set(znodes.BROKER_SEQUENCE_ID, b"", -1)
        if version is None:
            raise SessionLostError(f"znode {znodes.BROKER_SEQUENCE_ID} does not exist")
        return reserved + version

    async def register(
        self,
        broker_id: int,
        endpoints: Sequence[BrokerEndpoint],
        *,
        rack: str | None,
        incarnation: str = "",
        lock_ids: Sequence[str] = (),
        now_ms: int,
    ) -> int:
        """Registers the broker with an ephemeral znode and returns the broker epoch (rule broker-epoch).

        `lock_ids` are the locks of this process. A registration with one of them and with the same incarnation is
        replaced, because its process is dead (rule registration-takeover). Raises ConfigError if another process uses
        the id or one of the addresses.
        """
        for other in (await self.brokers()).values():
            shared = {(e.host, e.port) for e in endpoints} & {(e.host, e.port) for e in other.endpoints}
            if other.id != broker_id and shared:
                raise ConfigError(f"broker {other.id} is already registered with {shared}")
        path = znodes.broker(broker_id)
        data = znodes.broker_json(endpoints, rack=rack, incarnation=incarnation, lock_ids=lock_ids, now_ms=now_ms)
        removals: list[Operation] = []
        for _ in range(REGISTER_TRIES):
            # The broker epoch is the czxid. Only SetData returns it, so the znode is created first and then set.
            done = await self.session.multi([*removals, Create(path, b"", ephemeral=True), SetData(path, data, 0)])
            if not isinstance(done, OperationFailed):
                if removals:
                    log.info("took over the registration of the previous process, broker=%d", broker_id)
                return int(done[-1].czxid)
            removals = []
            found = await self.session.get(path)
            if found is None:
                continue
            if found.owner == self.session.id:
                return found.created
            if znodes.is_predecessor(found.data, lock_ids, incarnation):
                removals = await self._removals_of(path, found)
                continue
            raise ConfigError(
                f"znode {path} belongs to another process: two brokers have the id {broker_id}, or the session of the"
                " previous process has not expired yet"
            )
        raise ConfigError(
            f"znode {path} keeps being created and deleted: another process also uses broker id {broker_id}"
        )

    async def own_removals(self, broker_id: int) -> list[Operation]:
        """Operations that delete the registration and /controller, if this session has them."""
        path = znodes.broker(broker_id)
        found = await self.session.get(path)
        return [] if found is None or not self.session.owns(found) else await self._removals_of(path, found)

    async def _removals_of(self, path: str, registration: Znode) -> list[Operation]:
        """Operations that delete the znodes of a process, as the expiry of its session would."""
        removals: list[Operation] = [Delete(path, registration.version)]
        epoch, controller = await self.session.get_all([znodes.CONTROLLER_EPOCH, znodes.CONTROLLER])
        if epoch is not None and controller is not None and controller.owner == registration.owner:
            # After another election the znode is the new controller's.
            removals += [Check(znodes.CONTROLLER_EPOCH, epoch.version), Delete(znodes.CONTROLLER, controller.version)]
        # Read the registration again, because its session may have expired meanwhile, and the version does not tell it
        # from that of another broker with this id.
        return removals if await self.session.get(path) == registration else []

    async def brokers(self, *, watcher: Callable[[], None] | None = None) -> dict[int, BrokerImage]:
        """The live brokers. `watcher` is also called when a registration changes. Damaged registrations are logged and
        left out, because no broker could connect to their addresses."""
        names = await self.session.children(znodes.BROKER_IDS, watcher=watcher)
        ids = [int(name) for name in names if name.isdecimal()]
        each = None if watcher is None else lambda _path: watcher()
        found_znodes = await self.session.get_all([znodes.broker(broker_id) for broker_id in ids], watcher=each)
        found = {}
        for broker_id, znode in zip(ids, found_znodes, strict=True):
            if znode is not None:
                try:
                    found[broker_id] = znodes.parse_broker(broker_id, znode.data, epoch=znode.created)
                except CorruptMetadataError as error:
                    log.error("broker %d: ignored, its registration is damaged: %s", broker_id, error)
        return found

    # --- the controller ---

    async def controller_id(self, *, watcher: Callable[[], None] | None = None) -> int | None:
        """The controller's broker id, or None if there is no controller."""
        znode = await self.session.get(znodes.CONTROLLER)
        if watcher is not None and znode is None:
            if await self.session.exists(znodes.CONTROLLER, watcher=watcher):
                return await self.controller_id()
        elif watcher is not None:
            znode = await self.session.get(znodes.CONTROLLER, watcher=watcher)
        return None if znode is None else znodes.parse_controller(znode.data)

    async def elect(self, broker_id: int, now_ms: int) -> ControllerEpoch | None:
        """Tries to become the controller. Returns None if another broker is the controller or wins (rule
        controller-epoch)."""
        znode = await self.session.get(znodes.CONTROLLER_EPOCH)
        if znode is None:
            await self.session.create(znodes.CONTROLLER_EPOCH, b"0")
            znode = await self.session.get(znodes.CONTROLLER_EPOCH)
            assert znode is not None
        current = znodes.parse_controller_epoch(znode.data, znode.version)
        done = await self.session.multi(
            [
                Create(znodes.CONTROLLER, znodes.controller_json(broker_id, now_ms), ephemeral=True),
                SetData(znodes.CONTROLLER_EPOCH, str(current.epoch + 1).encode(), current.version),
            ]
        )
        if isinstance(done, OperationFailed):
            return None
        return ControllerEpoch(current.epoch + 1, int(done[1].version))

    async def step_down(self) -> bool:
        """Resigns as the controller by deleting /controller, so that another election follows. Returns False if
        /controller belongs to another session. Also works if the response of this broker's election was lost."""
        epoch = await self.session.get(znodes.CONTROLLER_EPOCH)
        znode = await self.session.get(znodes.CONTROLLER)
        if znode is None or epoch is None or znode.owner != self.session.id:
            return False
        # Delete /controller only if the epoch is unchanged. After another election the znode is the new controller's.
        check = Check(znodes.CONTROLLER_EPOCH, epoch.version)
        done = await self.session.multi([check, Delete(znodes.CONTROLLER, znode.version)])
        return not isinstance(done, OperationFailed)

    # --- topics ---

    async def topic_names(self, *, watcher: Callable[[], None] | None = None) -> list[str]:
        return await self.session.children(znodes.TOPICS, watcher=watcher)

    async def topics(
        self, names: Sequence[str], *, watcher: Callable[[str], None] | None = None
    ) -> dict[str, TopicImage]:
        """Assignments and states of topics. A partition without a state has no leader and epoch -1.

        `watcher` is called with the name of a topic whose assignment changes. Damaged topics are logged and left out,
        so that the others still get leaders.
        """
        assignments = await self.assignments(names, watcher=watcher)
        keys = [TopicPartition(name, index) for name, found in assignments.items() for index in found.partitions]
        partitions: dict[str, dict[int, PartitionImage]] = {name: {} for name in assignments}
        # States are parsed as they arrive, so that the event loop runs in between.
        for chunk in batched(keys, CALLS_AT_ONCE):
            states = await self.session.get_all([znodes.state(*key) for key in chunk])
            for (name, index), state in zip(chunk, states, strict=True):
                try:
                    if name in partitions:
                        partitions[name][index] = _partition(name, index, assignments[name], state)
                except CorruptMetadataError as error:
                    log.error(DAMAGED_TOPIC, name, error)
                    del partitions[name]
        return {
            name: TopicImage(name, assignments[name].topic_id or ZERO_UUID, found) for name, found in partitions.items()
        }

    async def assignments(
        self, names: Sequence[str], *, watcher: Callable[[str], None] | None = None
    ) -> dict[str, TopicAssignment]:
        """As `topics`, with one read for each topic and none for its partitions."""
        assignments = {}
        for name, znode in zip(names, await self._topic_znodes(names, watcher), strict=True):
            if znode is not None:
                try:
                    assignments[name] = znodes.parse_topic(name, znode.data)
                except CorruptMetadataError as error:
                    log.error(DAMAGED_TOPIC, name, error)
        return assignments

    async def watch_topics(self, names: Sequence[str], watcher: Callable[[str], None]) -> None:
        """Sets the watches of `topics` without reading the partition states, for a caller that has just written the
        topics."""
        await self._topic_znodes(names, watcher)

    async def _topic_znodes(self, names: Sequence[str], watcher: Callable[[str], None] | None) -> list[Znode | None]:
        def changed(path: str) -> None:
            assert watcher is not None
            watcher(path.removeprefix(f"{znodes.TOPICS}/"))

        each = None if watcher is None else changed
        return await self.session.get_all([znodes.topic(name) for name in names], watcher=each)

    async def create_topic(
        self, topic: TopicImage, configs: Mapping[str, str], controller_epoch: ControllerEpoch
    ) -> bool:
        """Writes a topic's configuration and assignment in one transaction, so that no broker serves the topic without
        its configuration. Returns False if the topic exists or is still being deleted. Raises ControllerMovedError."""
        path = znodes.topic_config(topic.name)
        data = znodes.config_json(configs)
        while True:
            if await self.session.exists(znodes.deletion(topic.name)):
                return False
            found = await self.session.get(path)
            config = Create(path, data) if found is None else SetData(path, data, found.version)
            made = Create(znodes.topic(topic.name), znodes.topic_json(assignment_of(topic)))
            done = await fenced_multi(self.session, controller_epoch, [config, made])
            if not isinstance(done, OperationFailed):
                return True
            if done.number == 1:
                return False

    async def change_assignment(
        self, name: str, change: Callable[[TopicAssignment], TopicAssignment], controller_epoch: ControllerEpoch
    ) -> TopicAssignment:
        """Writes the assignment that `change` returns for the current one. Raises ControllerMovedError,
        CorruptMetadataError, and UnknownTopicOrPartitionError if the topic does not exist."""
        path = znodes.topic(name)
        while True:
            znode = await self.session.get(path)
            if znode is None:
                raise UnknownTopicOrPartitionError(f"topic {name!r} does not exist")
            changed = change(znodes.parse_topic(name, znode.data))
            done = await fenced_multi(
                self.session, controller_epoch, [SetData(path, znodes.topic_json(changed), znode.version)]
            )
            if not isinstance(done, OperationFailed):
                return changed

    async def request_deletion(self, name: str) -> None:
        await self.session.create(znodes.deletion(name))

    async def topics_to_delete(self, *, watcher: Callable[[], None] | None = None) -> list[str]:
        return await self.session.children(znodes.DELETE_TOPICS, watcher=watcher)

    async def delete_topics(self, names: Sequence[str], controller_epoch: ControllerEpoch) -> None:
        """Deletes the znodes of at most TOPICS_DELETED_AT_ONCE topics from the leaves up. The last transaction deletes
        the topics, their configurations and the deletion requests together, so that a new topic with the same name
        inherits nothing. Raises ControllerMovedError."""
        last = [path(name) for name in names for path in (znodes.topic, znodes.topic_config, znodes.deletion)]
        while True:
            below = await self._descendants([znodes.topic(name) for name in names])
            for paths in batched(below, DELETED_AT_ONCE):
                await fenced_multi(self.session, controller_epoch, [Delete(path) for path in paths])
            there = [Delete(path) for path in compress(last, await pipelined(self.session.exists, last))]
            if not there or not isinstance(await fenced_multi(self.session, controller_epoch, there), OperationFailed):
                return

    async def refuse_deletion(self, name: str, controller_epoch: ControllerEpoch) -> None:
        """Removes a deletion request that the controller refuses."""
        await fenced_multi(self.session, controller_epoch, [Delete(znodes.deletion(name))])

    async def _descendants(self, paths: Sequence[str]) -> list[str]:
        """All znodes below these. Each comes before its parent."""
        found: list[str] = []
        while paths:
            children = zip(paths, await pipelined(self.session.children, paths), strict=True)
            paths = [f"{parent}/{name}" for parent, names in children for name in names]
            found += paths
        return found[::-1]

    # --- partition states ---

    async def write_states(
        self, states: Mapping[TopicPartition, PartitionImage], controller_epoch: ControllerEpoch
    ) -> dict[TopicPartition, int | None]:
        """Writes each state if the znode's version is still its `partition_epoch`, which is -1 for a new znode.

        Returns the new versions, None for states that were not written. Raises ControllerMovedError, SessionLostError.
        """
        # Create the `partitions` znode without its parents. Otherwise a topic that was deleted in the meantime would
        # come back without an assignment.
        await pipelined(
            lambda name: fenced_multi(self.session, controller_epoch, [Create(znodes.partitions(name), b"")]),
            dict.fromkeys(key.topic for key, state in states.items() if state.partition_epoch < 0),
        )
        written = await pipelined(
            lambda chunk: self._write_chunk({key: states[key] for key in chunk}, controller_epoch),
            batched(states, STATES_AT_ONCE),
            at_once=TRANSACTIONS_AT_ONCE,
        )
        return {key: version for found in written for key, version in found.items()}

    async def _write_chunk(
        self, states: Mapping[TopicPartition, PartitionImage], controller_epoch: ControllerEpoch
    ) -> dict[TopicPartition, int | None]:
        """Writes all states in one transaction. If that fails, writes each state on its own."""
        operations: list[Operation] = []
        for key, state in states.items():
            if state.partition_epoch < 0:
                operations.append(Create(znodes.partition(*key), b""))
            operations.append(_state_write(key, state))
        done = await fenced_multi(self.session, controller_epoch, operations)
        if isinstance(done, OperationFailed):
            results = await asyncio.gather(
                *(self._write_state(key, state, controller_epoch) for key, state in states.items())
            )
            return dict(zip(states, results, strict=True))
        versions = iter([found for found, each in zip(done, operations, strict=True) if isinstance(each, SetData)])
        return {key: 0 if state.partition_epoch < 0 else int(next(versions).version) for key, state in states.items()}

    async def _write_state(
        self, key: TopicPartition, state: PartitionImage, controller_epoch: ControllerEpoch
    ) -> int | None:
        if state.partition_epoch < 0:
            await fenced_multi(self.session, controller_epoch, [Create(znodes.partition(*key), b"")])
        done = await fenced_multi(self.session, controller_epoch, [_state_write(key, state)])
        if not isinstance(done, OperationFailed):
            return 0 if state.partition_epoch < 0 else int(done[0].version)
        log.warning("%s: partition state not written, reason=%s", key, done.reason)
        return None

    # --- producer ids ---

    async def claim_producer_ids(self, broker_id: int, *, now_ms: int) -> int:
        """Reserves a block of producer ids for this broker and returns the first
        (ZkProducerIdManager.getNewProducerIdBlock)."""
        while True:
            znode = await self.session.get(znodes.PRODUCER_IDS)
            if znode is None:
                raise SessionLostError(f"znode {znodes.PRODUCER_IDS} does not exist")
            stored_end = znodes.parse_producer_ids_end(znode.data) + 1 if znode.data else 0
            start = next_block_start(stored_end, now_ms=now_ms)
            block = znodes.producer_ids_json(broker_id, start, start + BLOCK_SIZE - 1)
            if await self.session.set(znodes.PRODUCER_IDS, block, znode.version) is not None:
                return start


def _partition(name: str, index: int, assignment: TopicAssignment, state: Znode | None) -> PartitionImage:
    """Builds a partition from its assignment and its state znode. Raises CorruptMetadataError."""
    replicas = assignment.partitions[index]
    found = new_partition(replicas)
    if state is not None:
        found = znodes.parse_state(znodes.state(name, index), state.data, version=state.version, replicas=replicas)
        found = found._replace(mzxid=state.modified)
    return found._replace(
        adding_replicas=assignment.adding.get(index, ()), removing_replicas=assignment.removing.get(index, ())
    )


def _state_write(key: TopicPartition, state: PartitionImage) -> Operation:
    path, data = znodes.state(*key), znodes.state_json(state)
    return Create(path, data) if state.partition_epoch < 0 else SetData(path, data, state.partition_epoch)


def new_partition(replicas: tuple[int, ...]) -> PartitionImage:
    """A new partition, without a leader."""
    return PartitionImage(replicas=replicas, isr=(), leader=-1, leader_epoch=-1, partition_epoch=-1)


def assignment_of(topic: TopicImage) -> TopicAssignment:
    return TopicAssignment(
        topic.id,
        {index: partition.replicas for index, partition in topic.partitions.items()},
        {index: found.adding_replicas for index, found in topic.partitions.items() if found.adding_replicas},
        {index: found.removing_replicas for index, found in topic.partitions.items() if found.removing_replicas},
    )
