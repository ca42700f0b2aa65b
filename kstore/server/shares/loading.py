"""A leader loads the state of a share group's partition (SharePartition.maybeInitialize).

Two steps keep records that Kafka would skip:
- A start offset that the leader chooses is stored before any response, so `latest` is chosen only once.
- A log may lose its tail in a power cut or an unclean election. New records then get offsets that the group has
  finished, so the state is cut back to the end of the leader epoch that wrote it. After a restore, or a reset to a
  future offset, it is cut to the end of the log.
"""

import logging
from collections.abc import Awaitable, Callable
from typing import NamedTuple

from kstore.coordinator.share_state.state import NO_STATE, UNSET, ShareKey, ShareState
from kstore.errors import NotCachedError, NotLeaderOrFollowerError
from kstore.log.partition.partition_log import TimestampAndOffset
from kstore.log.queues.deliveries import ACKNOWLEDGED, ARCHIVED
from kstore.log.segment.page_cache_warmup import warm_page_cache
from kstore.replica.partition import Partition
from kstore.server.groups.group_configs import reset_age_ms
from kstore.server.shares import archived
from kstore.server.shares.state_client import INITIALIZE, READ, SUMMARIZE, WRITE, StateClient

log = logging.getLogger(__name__)


class Term(NamedTuple):
    """The time in which this broker leads a partition without a break."""

    since_epoch: int
    epoch: int  # at the start of the load
    is_standalone: bool
    may_follow_kafka: bool

    def is_restored(self, stored_epoch: int) -> bool:
        """A standalone broker finds a later epoch only after a restore of its metadata log."""
        return self.is_standalone and stored_epoch > self.epoch

    def last_writing_epoch(self, stored_epoch: int) -> int:
        """With a leader or a coordinator of Kafka, the stored epoch stays for the whole term of its leader."""
        if not self.may_follow_kafka:
            return stored_epoch
        return self.since_epoch - 1 if stored_epoch < self.since_epoch else self.epoch


class FirstFetch(NamedTuple):
    """`share.auto.offset.reset` counts from this moment, however long the load takes."""

    latest_offset: int
    time_ms: int


class LogEnds(NamedTuple):
    """End offsets of the log. The first is negative if the log cannot tell it."""

    of_writer: int  # of the last epoch in which the state may have been written
    before_term: int
    now: int


def cut_offset(term: Term, stored_epoch: int, used_end: int, ends: LogEnds) -> int | None:
    """The offset from which the state describes records that the log has lost. None if the state can stay."""
    if term.is_restored(stored_epoch):
        return ends.now
    if UNSET < stored_epoch < term.epoch and 0 <= ends.of_writer < used_end:
        return ends.of_writer
    if ends.now < used_end:
        # A state without an epoch was reset. Otherwise all records of this leader are new to the group.
        return ends.now if stored_epoch == UNSET else ends.before_term
    return None


async def load_state(
    client: StateClient,
    key: ShareKey,
    partition: Partition,
    offset_reset: Callable[[], Awaitable[str]],
    first_fetch: FirstFetch,
) -> ShareState:
    """The state, with a start offset. Raises KafkaError."""
    backend, leader = client.context.backend, partition.require_leader(partition.leader_epoch)
    term = Term(leader.since_epoch, leader.epoch, not backend.has_other_brokers, backend.may_share_with_kafka)
    stored_epoch = (await client.ask(SUMMARIZE, key, NO_STATE)).leader_epoch
    # A first read keeps the stored epoch, because the next leader needs it if this one fails before the cut.
    is_inherited = term.is_restored(stored_epoch) or UNSET < stored_epoch < term.epoch
    epochs = [stored_epoch, term.epoch] if is_inherited else [term.epoch]
    if is_inherited:
        await archived.wait_for_epoch(partition, term.last_writing_epoch(stored_epoch))
    for epoch in epochs:
        state = await client.ask(READ, key, ShareState(leader_epoch=epoch))
        end_offset = cut_offset(term, stored_epoch, _used_end(state), _log_ends(partition, term, stored_epoch))
        if end_offset is not None:
            state = await _cut(client, key, partition, state._replace(leader_epoch=term.epoch), end_offset)
            break
    if state.start_offset < 0:
        start_offset = await _choose_start(client, partition, await offset_reset(), first_fetch)
        state = ShareState(state.state_epoch, term.epoch, start_offset, 0)
        await client.ask(WRITE, key, state)
    return state


def _log_ends(partition: Partition, term: Term, stored_epoch: int) -> LogEnds:
    """Raises NotLeaderOrFollowerError."""
    leader, stored = partition.leader, partition.log
    if leader is None or leader.since_epoch != term.since_epoch:
        raise NotLeaderOrFollowerError(f"{partition.topic_partition} has changed its leader")
    of_writer = archived.epoch_end_offset(partition, term.last_writing_epoch(stored_epoch))
    before_term = stored.epoch_end_offset(term.since_epoch - 1).end_offset if term.since_epoch < leader.epoch else -1
    return LogEnds(of_writer, leader.epoch_start_offset if before_term < 0 else before_term, stored.log_end_offset)


def _used_end(state: ShareState) -> int:
    return max([state.start_offset, *(each.last_offset + 1 for each in state.state_batches)])


async def _cut(
    client: StateClient, key: ShareKey, partition: Partition, state: ShareState, end_offset: int
) -> ShareState:
    """Stores the part below the offset."""
    kept = _below(state, end_offset)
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


async def _choose_start(client: StateClient, partition: Partition, offset_reset: str, first_fetch: FirstFetch) -> int:
    latest_offset, time_ms = first_fetch
    if offset_reset == "latest":
        return latest_offset
    if offset_reset == "earliest":
        return await archived.wait_for_start(partition)
    found = await _find_timestamp(client, partition, max(0, time_ms - reset_age_ms(offset_reset)))
    return latest_offset if found is None else min(found.offset, latest_offset)


async def _find_timestamp(client: StateClient, partition: Partition, timestamp: int) -> TimestampAndOffset | None:
    await archived.wait_for_start(partition)
    if partition.archive is not None:
        return await archived.find_timestamp(partition.archive, timestamp)
    try:
        return partition.log.offset_for_timestamp(timestamp, wait=False)
    except NotCachedError as error:
        await client.context.loop.run_in_executor(client.context.cold_reads, warm_page_cache, error.warmup)
        return partition.log.offset_for_timestamp(timestamp, wait=True)
