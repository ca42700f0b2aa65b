"""Fetches the metadata log from the leader of the controllers, and finds that leader (KIP-595, KIP-630).

Every voter names the leader that it knows. If the leader does not respond, the next address is asked.

A leader may have two addresses: the one that the controllers name, and the one in `controller.quorum.voters`. Both are
tried, in a dynamic quorum the named one first. Any other address may lead to several controllers, so it is used only if
the leader's own addresses have failed.
"""

import logging
import math
from asyncio.events import get_running_loop
from asyncio.tasks import sleep
from collections.abc import Awaitable, Callable, Mapping

from kstore.client.identity import METADATA_TOPIC_ID
from kstore.cluster.metadata_log.metadata_follower import MetadataFollower, Update
from kstore.cluster.metadata_log.metadata_log import METADATA_PARTITION
from kstore.common.rate_limited_logger import RateLimitedLogger
from kstore.errors import BrokerUnreachableError
from kstore.errors.names import error_codes, error_name
from kstore.protocol.api_keys import Api
from kstore.protocol.messages.fetch import FetchRequest, FetchResponse
from kstore.protocol.messages.fetch_snapshot import FetchSnapshotRequest
from kstore.server.backends.kraft.quorum import QUICK_TIMEOUT_MS, RETRY_S, Quorum
from kstore.server.config.cluster.controllers import ControllerAddress
from kstore.server.metadata.contact import Contact
from kstore.server.time_slices import in_slices

rarely = RateLimitedLogger(logging.getLogger(__name__))

PURPOSE, WATERMARK_PURPOSE = "metadata", "watermark"
# With version 18 the leader responds as soon as its high watermark is above ours (KIP-1166).
HIGHEST_FETCH_VERSION = 18
FETCH_SNAPSHOT_VERSION = 1
MAX_WAIT_MS = 500
MAX_BYTES = 1024 * 1024
# The metadata counts as current for this long after a fetch that has brought all of it.
CURRENT_S = 10
# The errors of a voter that is not the leader of the requested epoch.
OTHER_LEADER = error_codes("FENCED_LEADER_EPOCH", "NOT_LEADER_OR_FOLLOWER", "UNKNOWN_LEADER_EPOCH")


class Observer:
    def __init__(
        self,
        quorum: Quorum,
        voters: Mapping[int, ControllerAddress],
        *,
        node_id: int,
        cluster_id: str,
        on_update: Callable[[Update], Awaitable[None]],
    ) -> None:
        self._quorum = quorum
        self._voters = voters
        self._node_id = node_id
        self._cluster_id = cluster_id
        self._on_update = on_update
        self.follower = MetadataFollower()
        self._epoch = 0
        # Addresses of the named leader that are asked next.
        self._untried: list[ControllerAddress] = []
        # True from an attempt at the leader's own addresses until a fetch succeeds.
        self._has_tried_leader = False
        # The error of the last response as a whole, such as INCONSISTENT_CLUSTER_ID.
        self.error_code = 0
        # The time of the last fetch that has brought all of the metadata.
        self._complete_s = -math.inf
        self.contact = Contact(None, "fetching metadata from")

    @property
    def is_current(self) -> bool:
        """True if all that was committed `CURRENT_S` ago has taken effect."""
        return self.was_complete_within(CURRENT_S)

    def was_complete_within(self, seconds: float) -> bool:
        return get_running_loop().time() < self._complete_s + seconds

    async def run(self) -> None:
        """Never returns. Raises the errors of MetadataFollower."""
        address = self._quorum.next_candidate()
        while True:
            named: list[ControllerAddress] = []
            epoch = self._epoch
            try:
                named = await self._follow(address)
            except BrokerUnreachableError as error:
                rarely.log(address, logging.WARNING, "metadata not fetched: %s", error)
                self.contact.on_failure(error)
            if named and epoch != self._epoch:
                self._untried = named
            else:
                self._untried = self._untried or [each for each in named if each != address]
                self._quorum.disconnect(PURPOSE)
                await sleep(RETRY_S)
            self._has_tried_leader |= bool(self._untried)
            address = self._untried.pop(0) if self._untried else self._quorum.next_candidate()

    async def _follow(self, address: ControllerAddress) -> list[ControllerAddress]:
        """Fetches from one controller while it is the leader. Returns the addresses of the leader that it names."""
        await self._quorum.read_versions(address, PURPOSE)
        version = self._fetch_version()
        is_first = True
        while True:
            asked_s = get_running_loop().time()
            response = await self._quorum.ask_at(
                address, PURPOSE, self._request(), version, MAX_WAIT_MS + QUICK_TIMEOUT_MS
            )
            self.error_code = response.error_code
            if response.error_code:
                raise BrokerUnreachableError(f"{address} refuses the fetch with {error_name(response.error_code)}")
            result = response.responses[0].partitions[0]
            if result.error_code in OTHER_LEADER:
                return self._named_leader(response, result.current_leader)
            if result.error_code:
                raise BrokerUnreachableError(f"{address} refuses the fetch with {error_name(result.error_code)}")
            if is_first:
                own = self._addresses_of(result.current_leader.leader_id, response)
                if own and address != own[0] and not self._has_tried_leader:
                    return own
                is_first = self._has_tried_leader = False
                self._untried = []
            self._quorum.on_leader(result.current_leader.leader_id, address)
            self.contact.on_success()
            await self._take(address, result)
            replay = self.follower.replay
            if 0 < result.high_watermark <= replay.offset + 1 and not replay.in_transaction:
                self._complete_s = asked_s

    async def committed_offset(self) -> int:
        """The high watermark that the leader has now. Raises BrokerUnreachableError."""
        request = self._request()
        # It has no replica id, because the leader would take it for a step back of this observer.
        request.replica_state, request.max_wait_ms = FetchRequest.ReplicaState(), 0
        response = await self._quorum.ask(WATERMARK_PURPOSE, request, self._fetch_version(), QUICK_TIMEOUT_MS)
        code = response.error_code or response.responses[0].partitions[0].error_code
        if code or (offset := response.responses[0].partitions[0].high_watermark) <= 0:
            self._quorum.disconnect(WATERMARK_PURPOSE)
            raise BrokerUnreachableError(f"the controller did not report a high watermark, error={error_name(code)}")
        return offset

    def _fetch_version(self) -> int:
        offered = [each.max_version for each in self._quorum.versions.api_keys if each.api_key == Api.FETCH]
        return min([HIGHEST_FETCH_VERSION, *offered])

    def _request(self) -> FetchRequest:
        position = FetchRequest.FetchPartition(
            current_leader_epoch=self._epoch,
            fetch_offset=self.follower.fetch_offset,
            last_fetched_epoch=self.follower.last_fetched_epoch,
            high_watermark=self.follower.high_watermark,
            partition_max_bytes=MAX_BYTES,
        )
        return FetchRequest(
            cluster_id=self._cluster_id,
            replica_state=FetchRequest.ReplicaState(replica_id=self._node_id),
            max_wait_ms=MAX_WAIT_MS,
            max_bytes=MAX_BYTES,
            topics=[FetchRequest.FetchTopic(topic_id=METADATA_TOPIC_ID, partitions=[position])],
        )

    def _named_leader(self, response: FetchResponse, leader: FetchResponse.LeaderIdAndEpoch) -> list[ControllerAddress]:
        """The epoch may go back, because a voter that is cut off can raise its own without ever being elected."""
        if leader.leader_id < 0 or leader.leader_epoch < self.follower.replay.epoch:
            return []
        self._epoch = leader.leader_epoch
        return self._addresses_of(leader.leader_id, response)

    def _addresses_of(self, leader_id: int, response: FetchResponse) -> list[ControllerAddress]:
        named = [
            ControllerAddress(each.host, each.port) for each in response.node_endpoints if each.node_id == leader_id
        ]
        configured = [self._voters[leader_id]] if leader_id in self._voters else []
        return list(dict.fromkeys(named + configured if self._quorum.is_dynamic else configured + named))

    async def _take(self, address: ControllerAddress, result: FetchResponse.PartitionData) -> None:
        if result.snapshot_id.end_offset >= 0:
            await self._fetch_snapshot(address, result.snapshot_id)
        elif result.diverging_epoch.end_offset >= 0:
            self.follower.on_divergence()
        else:
            await in_slices(self.follower.on_records(bytes(result.records or b""), result.high_watermark))
        if (update := self.follower.take_update()) is not None:
            await self._on_update(update)

    async def _fetch_snapshot(self, address: ControllerAddress, wanted: FetchResponse.SnapshotId) -> None:
        kind, content = FetchSnapshotRequest, bytearray()
        snapshot_id = kind.SnapshotId(end_offset=wanted.end_offset, epoch=wanted.epoch)
        while True:
            piece = kind.PartitionSnapshot(
                current_leader_epoch=self._epoch, snapshot_id=snapshot_id, position=len(content)
            )
            topics = [kind.TopicSnapshot(name=METADATA_PARTITION.topic, partitions=[piece])]
            request = kind(cluster_id=self._cluster_id, replica_id=self._node_id, max_bytes=MAX_BYTES, topics=topics)
            response = await self._quorum.ask_at(address, PURPOSE, request, FETCH_SNAPSHOT_VERSION, QUICK_TIMEOUT_MS)
            if code := response.error_code or response.topics[0].partitions[0].error_code:
                raise BrokerUnreachableError(f"{address} refuses its snapshot with {error_name(code)}")
            result = response.topics[0].partitions[0]
            content += result.unaligned_records
            if len(content) >= result.size:
                await in_slices(
                    self.follower.on_snapshot(bytes(content), end_offset=wanted.end_offset, epoch=wanted.epoch)
                )
                return
