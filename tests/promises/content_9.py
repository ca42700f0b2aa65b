"""The application in the directory of format 9, for its writer and the tests."""

from pathlib import Path

from tests.promises import content_8

# Besides the `logs` and the `store` of a killed broker, there are its export, and the log directory of a second broker
# that has imported that export without the store.
EXPORT, IMPORTED = "export", "imported"

# This topic became tiered after its first record was deleted. The others are archived, with these timestamps.
EVENTS = "events"
ARCHIVED = {b"early": 2000, b"late": 1000, b"last": 3000}
GROUP, COMMITTED_OFFSET = "billing", 2

# The export contains the records of this compacted topic. The last one is a tombstone.
SCHEMAS = "schemas"
SAVED = [(b"order", b'{"type": "string"}'), (b"\xff", b"\x00\xfe"), (b"gone", None)]
HEADERS = [("origin", b"registry")]

# This user has a password, a quota and an ACL.
USER = "alice"


def broker_settings(directory: Path) -> dict[str, str]:
    return content_8.broker_settings(directory) | {
        "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        "super.users": "User:ANONYMOUS",
        "offsets.topic.num.partitions": "1",
        "offsets.retention.minutes": str(int(content_8.CENTURY_MS) // 60_000),
        "log.retention.ms": "-1",
    }
