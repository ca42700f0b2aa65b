"""Makes the znodes of a restored backup safe for brokers whose logs have gone on since.

Three things in a backup are out of date. Leader epochs are lower than those in the logs, so followers would truncate
acknowledged records, and partitions would refuse the markers of transaction coordinators. An ISR may name a replica
that has fallen behind since. And the next block of producer ids was given out already.
"""

from kstore.cluster.controller.last_replica_standing import RESTORED
from kstore.cluster.image import PartitionImage
from kstore.cluster.zk import znodes
from kstore.cluster.zk.cluster_znodes import ClusterZnodes
from kstore.cluster.zk.session import ZkSession
from kstore.errors import ConfigError, CorruptMetadataError
from kstore.model import NO_LEADER

# A leader epoch is at least the number of seconds since the start of 2025, so that a second restore of the same backup
# gets higher epochs than the first. It fits into an int32 until 2093.
FIRST_SECOND = 1_735_689_600
# More elections than a partition has between a backup and its restore.
SKIPPED_EPOCHS = 100_000
NO_BROKER = -1


def restored_state(partition: PartitionImage, *, now_ms: int) -> PartitionImage:
    """The state without a leader, in a higher epoch than any log has. The controller then waits for all replicas, and
    elects the longest log (rule last-replica-standing)."""
    return partition._replace(
        leader=NO_LEADER,
        leader_epoch=max(partition.leader_epoch + SKIPPED_EPOCHS, now_ms // 1000 - FIRST_SECOND),
        incarnations=dict.fromkeys(partition.isr, RESTORED),
        former_isr={},
    )


async def last_change_ms(session: ZkSession) -> int:
    """The time of the latest election or block of producer ids that ZooKeeper knows, or 0. Raises KstoreError."""
    if not await session.exists(znodes.TOPICS):
        return 0
    cluster_znodes = ClusterZnodes(session)
    assignments = await cluster_znodes.assignments(await cluster_znodes.topic_names())
    states = [znodes.state(name, index) for name, each in assignments.items() for index in each.partitions]
    found = await session.get_all([znodes.CONTROLLER_EPOCH, znodes.PRODUCER_IDS, *states])
    return max((znode.modified_ms for znode in found if znode is not None), default=0)


async def mark_restored(session: ZkSession, *, now_ms: int) -> int:
    """Rewrites the state of every partition, and returns their number. It may be repeated. Raises KstoreError."""
    cluster_znodes = ClusterZnodes(session)
    if not await session.exists(znodes.TOPICS):
        raise ConfigError("zookeeper.connect leads to no cluster: restore the backup first")
    if brokers := await cluster_znodes.brokers():
        raise ConfigError(
            f"brokers {sorted(brokers)} are registered: stop all brokers first. A registration from the backup ends"
            " after zookeeper.session.timeout.ms"
        )
    names = await cluster_znodes.topic_names()
    topics = await cluster_znodes.topics(names)
    if damaged := sorted(set(names) - set(topics)):
        raise CorruptMetadataError(
            f"the znodes of the topics {damaged} are damaged: repair them first, for example from another backup."
            " Remove a topic's znode only if you need none of its records"
        )
    await cluster_znodes.claim_producer_ids(NO_BROKER, now_ms=now_ms)
    states = {
        znodes.state(name, index): restored_state(partition, now_ms=now_ms)
        for name, topic in topics.items()
        for index, partition in topic.partitions.items()
        if partition.partition_epoch >= 0
    }
    for path, state in states.items():
        if await session.set(path, znodes.state_json(state), state.partition_epoch) is None:
            raise ConfigError(f"znode {path} has just changed: stop all brokers, and repeat the command")
    return len(states)
