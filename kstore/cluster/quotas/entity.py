"""The entity that has a quota: a user, a client id, both together, or an address (KIP-546; ClientQuotaEntity.java)."""

from collections.abc import Iterable, Mapping
from typing import Final, NamedTuple, Protocol

from kstore.errors import InvalidRequestError

USER, CLIENT_ID, IP = "user", "client-id", "ip"
# In the order of the fields of Entity.
ENTITY_TYPES = (USER, CLIENT_ID, IP)

# In place of a name: the default of all names, and an entity without this part. No name is empty.
DEFAULT: Final = None
ABSENT: Final = ""

# Match types of a filter (DescribeClientQuotasRequest.java).
MATCH_NAME, MATCH_DEFAULT, MATCH_ANY = 0, 1, 2

# Entity type -> name, or DEFAULT.
type Parts = Mapping[str, str | None]


class EntityPart(Protocol):
    """A part of an entity in a request, response or record."""

    @property
    def entity_type(self) -> str: ...
    @property
    def entity_name(self) -> str | None: ...


class Entity(NamedTuple):
    user: str | None = ABSENT
    client_id: str | None = ABSENT
    ip: str | None = ABSENT

    @classmethod
    def of(cls, parts: Parts) -> Entity:
        """The entity with these parts. Raises InvalidRequestError."""
        if not parts:
            raise InvalidRequestError(f"the entity is empty: it needs a {USER}, a {CLIENT_ID} or an {IP}")
        for entity_type, name in parts.items():
            if entity_type not in ENTITY_TYPES:
                raise InvalidRequestError(f"quotas are for {USER}, {CLIENT_ID} and {IP}, not for {entity_type!r:.100}")
            if name == ABSENT:
                raise InvalidRequestError(f"the name of the {entity_type} is empty")
        if IP in parts and len(parts) > 1:
            raise InvalidRequestError(f"an entity with an {IP} has no {USER} and no {CLIENT_ID}")
        return cls(*(parts.get(entity_type, ABSENT) for entity_type in ENTITY_TYPES))

    @property
    def parts(self) -> dict[str, str | None]:
        return {entity_type: name for entity_type, name in zip(ENTITY_TYPES, self, strict=True) if name != ABSENT}

    def __str__(self) -> str:
        return ", ".join(f"default {kind}" if name is None else f"{kind} {name}" for kind, name in self.parts.items())


def parts_of(entity: Iterable[EntityPart]) -> dict[str, str | None]:
    """As in Kafka, the last part of a type counts."""
    return {part.entity_type: part.entity_name for part in entity}
