"""The parts of the broker that request handlers use. `app` creates the one object."""

from collections.abc import Callable
from typing import TYPE_CHECKING

from kstore.server.access.authorizer import Authorizer
from kstore.server.access.registries import UserRegistry
from kstore.server.core_context import CoreContext
from kstore.server.metadata.kept_arrays import KeptArrays
from kstore.server.quotas.client_quotas import ClientQuotas
from kstore.server.quotas.registry import QuotaRegistry

if TYPE_CHECKING:
    from kstore.server.backup_process import BackupProcess
    from kstore.server.expiring_certificates import ExpiringCertificates
    from kstore.server.groups.group_coordinator import GroupCoordinator
    from kstore.server.log_dir_moves.log_dir_moves import LogDirMoves
    from kstore.server.remote.tiering import Tiering
    from kstore.server.shares.shares import Shares
    from kstore.server.transactions.transaction_coordinator import TransactionCoordinator


class Context(CoreContext):
    __slots__ = (
        "authorizer",
        "backup",
        "certificates",
        "groups",
        "is_temporary",
        "kept_arrays",
        "log_dir_moves",
        "on_users_changed",
        "quota_registry",
        "quotas",
        "restore_id",
        "shares",
        "tiering",
        "transactions",
        "users",
    )

    authorizer: Authorizer
    # None without kstore.backup.
    backup: BackupProcess | None
    # None for a broker that uses no TLS.
    certificates: ExpiringCertificates | None
    groups: GroupCoordinator
    # The directory is deleted with the broker, so no other version will ever open it.
    is_temporary: bool
    kept_arrays: KeptArrays
    log_dir_moves: LogDirMoves
    # Closes the connections of deleted users.
    on_users_changed: Callable[[], None]
    quota_registry: QuotaRegistry
    quotas: ClientQuotas
    # Tells a restored standalone broker from its original, which has the same cluster id. Otherwise empty.
    restore_id: str
    shares: Shares
    # None without the address of a store.
    tiering: Tiering | None
    transactions: TransactionCoordinator
    users: UserRegistry

    @property
    def archives(self) -> Tiering:
        """`tiering`, for a caller that has a partition with an archive."""
        assert self.tiering is not None
        return self.tiering

    @property
    def consumer_protocol_switch(self) -> str | None:
        """The setting that turns the consumer protocol on, or None if it is on."""
        if self.config.has_consumer_protocol:
            return self.backend.consumer_protocol_switch
        return "group.coordinator.rebalance.protocols=classic,consumer on all brokers"
