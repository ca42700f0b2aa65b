"""ACLs and users in the metadata log of a single broker (KIP-801, KIP-900).

The image keeps these records encoded (`ClusterImage.kept`), so a broker without security spends nothing on them.
"""

from collections.abc import Iterator, Mapping
from functools import lru_cache

from kstore.cluster.access.acl import Acl, Operation, Pattern, PatternType, Permission, ResourceType
from kstore.cluster.access.users import MECHANISM_IDS, MECHANISMS, CredentialChanges, Credentials, check_changes
from kstore.cluster.image import ClusterImage
from kstore.cluster.records import kept_records
from kstore.errors import UnsupportedVersionError
from kstore.model import JsonObject
from kstore.protocol.messages.metadata_records import (
    AccessControlEntryRecord,
    RemoveUserScramCredentialRecord,
    UserScramCredentialRecord,
    decode_record,
)
from kstore.protocol.schema import Message, MessageStruct
from kstore.security.scram_credential import ScramCredential

SCRAM_FROM = 11  # metadata.version 3.5-IV2


def stored_acls(image: ClusterImage) -> Iterator[tuple[bytes, Acl]]:
    """Each ACL with the id of its record."""
    return (
        (record.id, acl_from_fields(record, record.pattern_type))
        for record in kept_records(image, "acl", AccessControlEntryRecord)
    )


def acl_from_fields(fields: MessageStruct, pattern_type: int) -> Acl:
    """Builds an ACL from a record or request.

    Records and requests differ only in the name of the pattern type. Raises InvalidRequestError.
    """
    pattern = Pattern(ResourceType.of(fields.resource_type), fields.resource_name, PatternType.of(pattern_type))
    operation, permission = Operation.of(fields.operation), Permission.of(fields.permission_type)
    return Acl(pattern, fields.principal, fields.host, operation, permission)


def acl_fields(acl: Acl, pattern_field: str = "pattern_type") -> JsonObject:
    """The fields of an ACL, as records and responses name them."""
    return {
        "resource_type": acl.pattern.resource_type.value,
        "resource_name": acl.pattern.name,
        pattern_field: acl.pattern.pattern_type.value,
        "principal": acl.principal,
        "host": acl.host,
        "operation": acl.operation.value,
        "permission_type": acl.permission.value,
    }


def acl_record(record_id: bytes, acl: Acl) -> Message:
    return AccessControlEntryRecord(id=record_id, **acl_fields(acl))


class StoredUsers:
    """Decodes the users of an image, unless they are those of the last one."""

    def __init__(self) -> None:
        self._kept: object = None
        self._users: dict[str, Credentials] = {}

    def of(self, image: ClusterImage) -> Mapping[str, Credentials]:
        if image.kept is not self._kept:
            records = kept_records(image, "scram", UserScramCredentialRecord)
            self._users = {record.name: stored_credentials(image, record.name) for record in records}
            self._kept = image.kept
        return self._users


def stored_credentials(image: ClusterImage, user: str) -> Credentials:
    credentials = {}
    for number, mechanism in MECHANISMS.items():
        for value in image.kept.get(("scram", user, number), ()):
            credentials[mechanism] = _decode_credential(value)
    return credentials


@lru_cache(maxsize=256)
def _decode_credential(value: bytes) -> ScramCredential:
    """The result is cached, because each login needs it twice."""
    record = decode_record(value).message
    assert isinstance(record, UserScramCredentialRecord)
    return ScramCredential(record.salt, record.stored_key, record.server_key, record.iterations)


def credential_records(image: ClusterImage, user: str, changes: CredentialChanges) -> list[Message]:
    """The metadata records that change a user's credentials. Raises the KafkaError that refuses the changes."""
    if image.metadata_version < SCRAM_FROM:
        raise UnsupportedVersionError(f"users need metadata.version {SCRAM_FROM} (3.5), not {image.metadata_version}")
    check_changes(user, changes, stored_credentials(image, user))
    return [
        RemoveUserScramCredentialRecord(name=user, mechanism=MECHANISM_IDS[mechanism])
        if credential is None
        else UserScramCredentialRecord(name=user, mechanism=MECHANISM_IDS[mechanism], **credential._asdict())
        for mechanism, credential in changes.items()
    ]
