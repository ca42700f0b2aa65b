"""The parts of the broker that its coordinators also use. `Context` adds the coordinators themselves."""

import asyncio
from collections.abc import Callable, Coroutine
from typing import TYPE_CHECKING

from kstore._native.log.recent_records import RecentRecords
from kstore.clock import Clock
from kstore.replica.manager import ReplicaManager
from kstore.server.config.endpoints import Endpoint
from kstore.server.config.server_config import ServerConfig
from kstore.server.context_fields import ContextCore
from kstore.server.durations import Durations
from kstore.server.lazy_threads import LazyThreads
from kstore.server.metadata.backend import MetadataBackend
from kstore.server.metadata.catalog import Catalog
from kstore.server.metadata.producer_ids import ProducerIds
from kstore.server.topic_stats import Traffic
from kstore.server.waiting.cold_reads import ColdReads
from kstore.server.waiting.damage_counts import DamageCounts
from kstore.server.waiting.disk_threads import DiskThreads
from kstore.server.waiting.effects import Effects
from kstore.server.waiting.fetch_session import FetchSessionCache
from kstore.server.waiting.flusher import Flusher
from kstore.server.waiting.held_writers import HeldWriters
from kstore.server.waiting.hung_disks import HungDisks
from kstore.server.waiting.journals import Journals
from kstore.server.waiting.log_starts import LogStarts
from kstore.server.waiting.loop_relief import LoopRelief

if TYPE_CHECKING:
    from kstore.security.client_security import ClientSecurity
    from kstore.server.authentication.secured_listeners import SecuredListeners
    from kstore.server.connections.poller import Poller
    from kstore.server.other_brokers import OtherBrokers


class CoreContext(ContextCore):
    """Every attribute is set once, at the start. Only `config` is replaced later."""

    __slots__ = (
        "advertised",
        "backend",
        "batch_checks",
        "clock",
        "cluster_id",
        "cold_reads",
        "damage",
        "disk_threads",
        "effects",
        "fetch_sessions",
        "flusher",
        "held_writers",
        "hung_disks",
        "journals",
        "log_starts",
        "loop",
        "loop_delays",
        "loop_relief",
        "node_id",
        "other_brokers",
        "poller",
        "producer_ids",
        "recent_records",
        "replicas",
        "secured_listeners",
        "start_task",
        "topics",
        "traffic",
    )

    # Listener name -> the advertised endpoint.
    advertised: dict[str, Endpoint]
    backend: MetadataBackend
    # The threads that check batches with slow decompression.
    batch_checks: LazyThreads
    loop_relief: LoopRelief
    clock: Clock
    cluster_id: str
    cold_reads: ColdReads
    config: ServerConfig
    damage: DamageCounts
    effects: Effects
    disk_threads: DiskThreads
    fetch_sessions: FetchSessionCache
    # The last appends of all logs, for fetches and for the rounds of journals.
    recent_records: RecentRecords
    flusher: Flusher
    held_writers: HeldWriters
    hung_disks: HungDisks
    journals: Journals
    log_starts: LogStarts
    loop: asyncio.AbstractEventLoop
    # How late the event loop runs a timer. It is measured only with --metrics-port.
    loop_delays: Durations
    node_id: int
    # None on a standalone broker.
    other_brokers: OtherBrokers | None
    # Returns the poller for the sockets to other brokers, if there is one.
    poller: Callable[[], Poller | None]
    producer_ids: ProducerIds
    replicas: ReplicaManager
    # None if all listeners are PLAINTEXT.
    secured_listeners: SecuredListeners | None
    # Runs a coroutine in the background and logs its failure.
    start_task: Callable[[Coroutine[object, None, None]], asyncio.Task[None]]
    topics: Catalog
    traffic: Traffic

    def client_security(self, listener: str) -> ClientSecurity | None:
        """The TLS context and login for a new connection to this listener of another broker.

        This broker's own configuration decides.
        """
        return None if self.secured_listeners is None else self.secured_listeners.client_security(listener)
