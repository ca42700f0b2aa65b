"""The logs in the directories of format 5, for their writer and the tests."""

# A shared log and its queue, which has accepted offset 0 and rejected 1. Offset 2 is delayed, and 3 waits.
JOBS = "jobs"
ERROR = "no such address"
NOT_BEFORE_MS = 4_102_444_800_000  # the year 2100
BACKUP_OF_JOBS = "backup"

# A compacted log, and a compacted topic. In the log, the cursor has read offset 0, and the tombstone is removed.
USERS = "users"
CHANGES = [(b"ann", b"guest"), (b"bob", b"guest"), (b"ann", None), (b"bob", b"admin")]
CURSOR = "cache"
