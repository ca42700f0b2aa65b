"""The brokers that are registered with KRaft controllers, from their records in an image (BrokerRegistration.java)."""

from typing import NamedTuple

from kstore.cluster.image import PROTOCOLS, BrokerEndpoint, BrokerImage, ClusterImage
from kstore.cluster.records import kept_records
from kstore.protocol.messages.metadata_records import (
    BrokerRegistrationChangeRecord,
    FenceBrokerRecord,
    RegisterBrokerRecord,
    UnfenceBrokerRecord,
)
from kstore.protocol.schema import Message

# Directory ids with a meaning of their own (DirectoryId.java).
MIGRATING, UNASSIGNED, LOST = (number.to_bytes(16) for number in range(3))


class Registration(NamedTuple):
    broker: BrokerImage
    is_fenced: bool
    is_shutting_down: bool
    log_dirs: frozenset[bytes]  # the ones that are online
    id: bytes = b""  # chosen by the broker

    @property
    def is_active(self) -> bool:
        """True if the broker may lead and join an ISR."""
        return not self.is_fenced and not self.is_shutting_down

    def is_online(self, directory_id: bytes | None) -> bool:
        if self.is_fenced or directory_id == LOST:
            return False
        return directory_id in (None, MIGRATING, UNASSIGNED) or not self.log_dirs or directory_id in self.log_dirs


def registrations(image: ClusterImage) -> dict[int, Registration]:
    found: dict[int, Registration] = {}
    for record in kept_records(image, "broker", Message):
        if isinstance(record, RegisterBrokerRecord):
            found[record.broker_id] = _registered(record)
        elif isinstance(record, BrokerRegistrationChangeRecord) and record.broker_id in found:
            found[record.broker_id] = _changed(found[record.broker_id], record)
        elif isinstance(record, FenceBrokerRecord | UnfenceBrokerRecord) and record.id in found:
            found[record.id] = found[record.id]._replace(is_fenced=isinstance(record, FenceBrokerRecord))
    return found


def _registered(record: RegisterBrokerRecord) -> Registration:
    endpoints = tuple(
        BrokerEndpoint(each.name, each.host, each.port, PROTOCOLS.get(each.security_protocol, "PLAINTEXT"))
        for each in record.end_points
    )
    broker = BrokerImage(record.broker_id, endpoints, record.rack, record.broker_epoch)
    log_dirs = frozenset(record.log_dirs)
    return Registration(broker, record.fenced, record.in_controlled_shutdown, log_dirs, record.incarnation_id)


def _changed(before: Registration, change: BrokerRegistrationChangeRecord) -> Registration:
    """0 and an empty list change nothing. `fenced` is 1 or -1 otherwise."""
    return Registration(
        before.broker,
        change.fenced > 0 if change.fenced else before.is_fenced,
        before.is_shutting_down or change.in_controlled_shutdown > 0,
        frozenset(change.log_dirs) or before.log_dirs,
        before.id,
    )
