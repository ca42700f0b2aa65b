"""Tells when a broker has caught up after its start, so that a rolling update may stop the next one."""

from kstore.cluster.image import PartitionImage
from kstore.common.steps import Steps
from kstore.model import TopicPartition
from kstore.server.core_context import CoreContext

# The number of partitions that the reason names.
NAMED = 5


def reason_to_wait(context: CoreContext) -> Steps[str | None]:
    """None if each replica that can catch up is in its ISR."""
    if not context.backend.has_other_brokers:
        return None
    if not context.backend.has_metadata:
        return "the controller has sent no metadata yet"
    behind = []
    for topic in context.topics.image.topics.values():
        yield
        behind += [
            TopicPartition(topic.name, index)
            for index, state in topic.partitions.items()
            if _is_behind(context, topic.name, index, state)
        ]
    return f"{len(behind)} replicas are not in sync: {', '.join(map(str, behind[:NAMED]))}" if behind else None


def _is_behind(context: CoreContext, topic: str, index: int, state: PartitionImage) -> bool:
    """A replica without a leader waits for another broker, which may start only after this one. And the partition of a
    replica that is being added still has all its old replicas."""
    if context.node_id not in state.replicas or context.node_id in state.isr or context.backend.leader_of(state) < 0:
        return False
    partition = context.replicas.partitions.get(TopicPartition(topic, index))
    return partition is None or not partition.is_adding
