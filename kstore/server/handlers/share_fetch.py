"""ShareFetch

API 78, versions 1-2
KIP-932; KIP-1206 an exact number of records, KIP-1222 renewal of locks (2)
Kafka: KafkaApis.handleShareFetchRequest, DelayedShareFetch.java, ShareFetchRequest.json

A fetch first waits until its acknowledgements are committed and its partitions are loaded. Then it acquires records, or
waits for some. Records are acquired only for a response that is sent at once, because each acquisition counts as a
delivery. So a client beyond its quota gets its records, and pauses afterwards.
"""

from functools import partial

from kstore.coordinator.group.topics import PartitionId
from kstore.errors import (
    InvalidRequestError,
    KafkaError,
    NotCachedError,
    ShareSessionLimitReachedError,
)
from kstore.log.segment.page_cache_warmup import Warmup
from kstore.model import TopicPartition
from kstore.protocol.messages.share_fetch import ShareFetchRequest
from kstore.protocol.messages.share_fetch import ShareFetchResponse as Response
from kstore.server.connections.connection import PENDING, Request
from kstore.server.context import Context
from kstore.server.handlers.share_acknowledge import ShareRequest, identify
from kstore.server.responses.respond import error_fields, respond, run_for
from kstore.server.shares.sessions import OPENING_EPOCH, ShareSession
from kstore.server.shares.share_partition import SharePartition
from kstore.server.shares.share_window import Demand
from kstore.server.waiting.cold_reads import warm_all

BATCH_OPTIMIZED, RECORD_LIMIT = 0, 1
# The batches are copied into the response. Only the first one may exceed this.
MAX_RESPONSE_BYTES = 4 * 1024 * 1024
# A session may name so many partitions more than this broker has.
MAX_FOREIGN_PARTITIONS = 1000
LONGEST_REFUSAL_MS = 5000


def handle(context: Context, request: Request) -> object:
    asked = ShareFetchRequest.decode(request.buffer, request.position, request.limit, request.api_version)
    try:
        session = session_of(context, request, asked)
    except ShareSessionLimitReachedError as error:
        # The client would ask again at once.
        delay_s = min(asked.max_wait_ms, LONGEST_REFUSAL_MS) / 1000
        context.loop.call_later(delay_s, request.complete, respond(request, Response(**error_fields(error))))
        return PENDING
    except KafkaError as error:
        return respond(request, Response(**error_fields(error)))
    return Fetch(context, request, session, asked).start(asked)


def session_of(context: Context, request: Request, asked: ShareFetchRequest) -> ShareSession:
    """Opens or updates the session. Raises KafkaError."""
    group_id, member_id = identify(context, request, asked)
    sessions = context.shares.sessions
    if asked.is_renew_ack and (asked.max_bytes or asked.min_bytes or asked.max_records or asked.max_wait_ms):
        raise InvalidRequestError("a fetch that renews locks must have 0 for its bytes, records and waiting time")
    if asked.share_acquire_mode not in (BATCH_OPTIMIZED, RECORD_LIMIT):
        raise InvalidRequestError(f"{asked.share_acquire_mode} is not a valid acquire mode")
    if asked.share_session_epoch != OPENING_EPOCH:
        session = sessions.resume(group_id, member_id, asked.share_session_epoch)
    elif any(part.acknowledgement_batches for topic in asked.topics for part in topic.partitions):
        raise InvalidRequestError("a fetch that opens a session cannot acknowledge records")
    else:
        session = sessions.open(group_id, member_id, request.connection)
    for topic in asked.topics:
        for part in topic.partitions:
            session.partitions.setdefault((topic.topic_id, part.partition_index), True)
    for forgotten in asked.forgotten_topics_data:
        for index in forgotten.partitions:
            session.partitions.pop((forgotten.topic_id, index), None)
    if len(session.partitions) > len(context.replicas.partitions) + MAX_FOREIGN_PARTITIONS:
        sessions.close(session)
        raise InvalidRequestError(f"the session names {len(session.partitions)} partitions, more than this broker has")
    return session


class Fetch(ShareRequest):
    """While it waits for records, it is in the purgatory of fetches and in `waiting` of its group."""

    RESPONSE = Response
    TOPIC = Response.ShareFetchableTopicResponse
    ACKNOWLEDGES_ALL = False

    def __init__(self, context: Context, request: Request, session: ShareSession, asked: ShareFetchRequest) -> None:
        super().__init__(context, request, session)
        self.partitions: dict[TopicPartition, SharePartition] = {}
        self.waiter: object = None  # set by the purgatory
        self._asked = asked
        self._deadline_ms = context.clock.monotonic_ms() + asked.max_wait_ms
        self._max_bytes = min(asked.max_bytes, context.config.fetch_max_bytes, MAX_RESPONSE_BYTES)
        if context.quotas.fetch.is_enabled:
            self._max_bytes = min(self._max_bytes, context.quotas.fetch.largest_response(request))
        self._size = 0
        self._has_errors = False

    def on_acknowledged(self, key: PartitionId, error: KafkaError | None) -> None:
        self.report(key, error, "acknowledge_")

    def prepare(self) -> None:
        """Finds the partitions."""
        session = self.session
        if session.is_closed or self._asked.is_renew_ack or not session.partitions:
            return
        for key in session.next_order():
            try:
                share = session.group.load(self.readable_topic(key), key)
            except KafkaError as error:
                self._report_error(key, error)
                continue
            self.partitions[share.partition.topic_partition] = share
            if session.partitions[key]:
                session.partitions[key] = False
                self.report(key)
                if share.is_loaded:
                    share.verify()
            if not share.is_loaded:
                share.when_loaded(self.begin_step(self._report_error, key))

    def _report_error(self, key: PartitionId, error: KafkaError | None) -> None:
        if error is not None:
            self.report(key, error)
            if key in self.session.partitions:
                self.session.partitions[key] = True

    def proceed(self, *, may_wait: bool = True, from_disk: bool = False) -> None:
        connection = self.request.connection
        if self.session.is_closed or connection.closed or connection.has_client_left:
            self.respond()
            return
        self.session.group.update_settings()
        ready = self._partitions_with_records()
        wait_ms = self._deadline_ms - self.context.clock.monotonic_ms() if may_wait else 0
        if wait_ms > 0 and self.partitions and not self._has_errors and not self._has_min_bytes(ready):
            self._wait(wait_ms)
        elif (uncached := self._acquire(ready, from_disk)) and not self._size:
            run_for(self.context, self.request, self._proceed_when_cached(uncached))
        else:
            quotas = self.context.quotas.fetch
            self.respond(quotas.charge_bytes(self.request, self._size) if quotas.is_enabled else 0)

    async def _proceed_when_cached(self, uncached: list[Warmup | None]) -> None:
        await self.context.loop.run_in_executor(self.context.cold_reads, warm_all, uncached)
        self.proceed(from_disk=True)

    def _partitions_with_records(self) -> list[SharePartition]:
        ready = []
        for share in self.partitions.values():
            if not share.is_current:
                share.end()
                self._has_errors = True
                self._report_error(share.partition_id, share.error)
            elif share.has_records():
                ready.append(share)
            else:
                share.report_if_stopped()
        return ready

    def _has_min_bytes(self, ready: list[SharePartition]) -> bool:
        wanted = min(self._asked.min_bytes, self._max_bytes)
        if wanted <= 1:
            return bool(ready)
        try:
            return sum(share.available_bytes(wanted) for share in ready) >= wanted
        except NotCachedError, KafkaError:
            return True

    def _acquire(self, ready: list[SharePartition], from_disk: bool) -> list[Warmup | None]:
        """Adds records to the response. Returns the first read that needs the disk, if there is one."""
        asked = self._asked
        is_exact = (
            asked.share_acquire_mode == RECORD_LIMIT or asked.max_records < self.session.group.settings.exact_below
        )
        demand = Demand(self.session.owner, asked.max_records, asked.batch_size, is_exact)
        for share in ready:
            room = self._max_bytes - self._size
            if demand.max_records <= 0 or demand.has_poison or (room <= 0 and self._size):
                break
            try:
                topic = self.readable_topic(share.partition_id)  # ACLs may have changed during a wait.
                is_first = not self._size
                acquired, batches = share.acquire(demand, max(room, 1), is_first=is_first, wait=from_disk and is_first)
            except NotCachedError as error:
                return [error.warmup]
            except KafkaError as error:
                self._report_error(share.partition_id, error)
                continue
            if acquired is None:
                self.session.on_poison_left_out(share.partition_id)
            elif acquired:
                result = self.report(share.partition_id)
                result.records = batches
                result.acquired_records = [
                    Response.AcquiredRecords(
                        first_offset=each.first_offset, last_offset=each.last_offset, delivery_count=each.count
                    )
                    for each in acquired
                ]
                self._size += len(batches)
                self.context.traffic[topic].bytes_out += len(batches)
        return []

    # --- waiting for records ---

    def _wait(self, wait_ms: int) -> None:
        self.session.end_wait()
        self.session.group.waiting[self.session] = self
        self.context.effects.fetches.watch(self, timeout_ms=wait_ms)
        self.request.on_gone = self._stop_waiting
        self.request.on_leaving = self.give_up

    def _stop_waiting(self) -> bool:
        """False if it did not wait."""
        waiting = self.session.group.waiting
        if waiting.get(self.session) is not self:
            return False
        del waiting[self.session]
        self.context.effects.fetches.forget(self)
        return True

    def give_up(self) -> None:
        """Responds without records."""
        if self._stop_waiting():
            self.guarded(self.respond)

    def on_new_data(self, topic_partition: TopicPartition) -> None:
        share = self.partitions.get(topic_partition)
        if share is not None and (not share.is_current or share.has_records()):
            self.complete(timed_out=False)

    def complete(self, timed_out: bool) -> None:
        if self._stop_waiting():
            self.guarded(partial(self.proceed, may_wait=not timed_out))
