"""A leader loads the state of a share group's partition (SharePartition.maybeInitialize).

Two steps keep records that Kafka would skip:
- A start offset that the leader chooses is stored before any response, so `latest` is chosen only once.
- A log may lose its tail in a power cut or an unclean election. New records then get offsets that the group has
  finished, so the state is cut back to the end of the leader epoch that wrote it. After a restore, or a reset to a
  future offset, it is cut to the end of the log.
"""

import logging

from kstore._native.queues.deliveries import ACKNOWLEDGED, ARCHIVED
from kstore.coordinator.share_state.state import NO_STATE, UNSET, ShareKey, ShareState
from kstore.errors import NotCachedError
from kstore.log.segment.page_cache_warmup import warm_page_cache
from kstore.replica.partition import Partition
from kstore.server.groups.group_configs import reset_age_ms
from kstore.server.shares.state_client import INITIALIZE, READ, SUMMARIZE, WRITE, StateClient

log = logging.getLogger(__name__)


async def load_state(
    client: StateClient, key: ShareKey, partition: Partition, offset_reset: str, latest_offset: int
) -> ShareState:
    """The state, with a start offset. Raises KafkaError."""
    leader_epoch = partition.leader_epoch
    stored_epoch = (await client.ask(SUMMARIZE, key, NO_STATE)).leader_epoch
    # On its own, a broker finds a later epoch only after a restore of its metadata log.
    is_restored = stored_epoch > leader_epoch and not client.context.backend.has_other_brokers
    if is_restored or UNSET < stored_epoch < leader_epoch:
        # This read has the stored epoch, because the next leader needs it if this one fails before the cut.
        state = await client.ask(READ, key, ShareState(leader_epoch=stored_epoch))
        partition.require_leader(leader_epoch)
        # A Kafka leader keeps its first epoch while it stays the leader, so it may have written in any later one.
        last_epoch = leader_epoch - 1 if client.context.backend.may_share_with_kafka else stored_epoch
        end_offset = partition.log.epoch_end_offset(last_epoch).end_offset
        if is_restored:
            await _cut(client, key, partition, state, partition.log.log_end_offset)
        elif 0 <= end_offset < _used_end(state):
            await _cut(client, key, partition, state, end_offset)
    state = await client.ask(READ, key, ShareState(leader_epoch=leader_epoch))
    leader, end_offset = partition.require_leader(leader_epoch), partition.log.log_end_offset
    if end_offset < _used_end(state):
        is_reset = stored_epoch == UNSET  # Otherwise all records since the start of this leader are new to the group.
        state = await _cut(client, key, partition, state, end_offset if is_reset else leader.epoch_start_offset)
    if state.start_offset < 0:
        start_offset = await _choose_start(client, partition, offset_reset, latest_offset)
        state = ShareState(state.state_epoch, leader_epoch, start_offset, 0)
        await client.ask(WRITE, key, state)
    return state


def _used_end(state: ShareState) -> int:
    return max([state.start_offset, *(each.last_offset + 1 for each in state.state_batches)])


async def _cut(
    client: StateClient, key: ShareKey, partition: Partition, state: ShareState, end_offset: int
) -> ShareState:
    """Stores the part below the offset, with the present leader epoch."""
    kept = _below(state._replace(leader_epoch=partition.leader_epoch), end_offset)
    message = "%s: the state of share group %r is ahead of the log, and is cut, end_offset=%d new_end_offset=%d"
    log.warning(message, partition.topic_partition, key.group_id, _used_end(state), _used_end(kept))
    # Only an initialization removes ranges, and only a leader that has read may write.
    for api in (INITIALIZE, READ, WRITE):
        await client.ask(api, key, kept)
    return kept


def _below(state: ShareState, end_offset: int) -> ShareState:
    ranges = [
        each._replace(last_offset=min(each.last_offset, end_offset - 1))
        for each in state.state_batches
        if each.first_offset < end_offset
    ]
    finished = sum(last + 1 - first for first, last, code, _ in ranges if code in (ACKNOWLEDGED, ARCHIVED))
    start_offset = min(state.start_offset, end_offset)
    return state._replace(
        start_offset=start_offset, delivery_complete_count=min(finished, 2**31 - 1), state_batches=ranges
    )


async def _choose_start(client: StateClient, partition: Partition, offset_reset: str, latest_offset: int) -> int:
    if offset_reset == "latest":
        return latest_offset
    if offset_reset == "earliest":
        return partition.log.log_start_offset
    context = client.context
    timestamp = max(0, context.clock.now_ms() - reset_age_ms(offset_reset))
    try:
        found = partition.log.offset_for_timestamp(timestamp, wait=False)
    except NotCachedError as error:
        await context.loop.run_in_executor(context.cold_reads, warm_page_cache, error.warmup)
        found = partition.log.offset_for_timestamp(timestamp, wait=True)
    return latest_offset if found is None else min(found.offset, latest_offset)
