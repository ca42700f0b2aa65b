"""Loads the quotas of a broker, before it accepts its first connection."""

from typing import TYPE_CHECKING

from kstore.server.core_context import CoreContext
from kstore.server.quotas.client_quotas import ClientQuotas
from kstore.server.quotas.metadata_store import MetadataQuotas
from kstore.server.quotas.store import QuotaStore

if TYPE_CHECKING:
    from kstore.server.cluster.cluster_member import ClusterMember


async def load_quotas(context: CoreContext, cluster: "ClusterMember | None") -> tuple[ClientQuotas, QuotaStore]:
    """Raises SessionLostError."""
    config = context.config
    quotas = ClientQuotas(
        context.clock, windows=config.quota_window_num, window_ms=1000 * config.quota_window_size_seconds
    )
    if cluster is None:
        return quotas, MetadataQuotas(context.topics, quotas)
    # Imported only in a cluster.
    from kstore.server.quotas.zookeeper_store import ZooKeeperQuotas

    store = ZooKeeperQuotas(cluster.session, quotas, context.clock, context.start_task)
    await cluster.session.with_retries(store.update)
    cluster.on_connected.append(store.update_soon)
    return quotas, store
