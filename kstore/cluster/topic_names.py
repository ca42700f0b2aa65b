"""Valid topic names. They become directory names (Topic.java)."""

from collections.abc import Collection

from kstore.errors import InvalidTopicError
from kstore.errors.kafka_words import worded

MAX_LENGTH = 249
INVALID = "Topic name is invalid: "
LEGAL = frozenset("abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789._-")


def validate_topic_name(name: str) -> None:
    """Raises InvalidTopicError with the violated rule."""
    if not name:
        raise worded(InvalidTopicError("a topic's name cannot be empty"), f"{INVALID}the empty string is not allowed")
    if name in (".", ".."):
        raise worded(InvalidTopicError(f"a topic cannot be called {name!r}"), f"{INVALID}'{name}' is not allowed")
    if len(name) > MAX_LENGTH:
        raise worded(
            InvalidTopicError(
                f"a topic's name may have at most {MAX_LENGTH} characters, {name[:32]!r}... has {len(name)}"
            ),
            f"{INVALID}the length of '{name}' is longer than the max allowed length {MAX_LENGTH}",
        )
    if not LEGAL.issuperset(name):
        raise worded(
            InvalidTopicError(f"topic name {name!r} has characters other than ASCII letters, digits, '.', '_' and '-'"),
            f"{INVALID}'{name}' contains one or more characters other than ASCII alphanumerics, '.', '_' and '-'",
        )


class TakenNames:
    """The names of existing topics and of topics that the same request creates.

    Two names that differ only in '.' and '_' collide, because Kafka's metric names would be equal. Names of the same
    request do not collide. Kafka checks only existing topics, and applications that create all their topics at once
    rely on that.
    """

    def __init__(self, names: Collection[str]) -> None:
        self._existing = names
        self._created: set[str] = set()
        self._folded: dict[str, str] | None = None

    def __contains__(self, name: str) -> bool:
        return name in self._existing or name in self._created

    def collision(self, name: str) -> str | None:
        """The existing topic that `name` collides with, or None."""
        if "." not in name and "_" not in name:
            return None
        if self._folded is None:
            # Build the table of colliding names on demand, because most names have neither "." nor "_".
            self._folded = {_fold(other): other for other in self._existing if "." in other or "_" in other}
        other = self._folded.get(_fold(name))
        return None if other == name else other

    def add(self, name: str) -> None:
        """Adds a name that the request creates."""
        self._created.add(name)


def _fold(name: str) -> str:
    return name.replace(".", "_")
