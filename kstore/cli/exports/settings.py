"""Decides the settings of an imported topic."""

from collections.abc import Iterable

from kstore.cli.archives.restore import SIZE_KEY
from kstore.cli.exports.model import SavedTopic, Settings
from kstore.cluster import tiered
from kstore.model import LONG_MAX
from kstore.remote.expiry import SAME_AS_TOTAL
from kstore.remote.recovery import longest_retention

SEGMENT_KEY = "segment.bytes"
MIN_ISR = "min.insync.replicas"
# An imported topic has these as its own settings, even if it inherited them before.
PINNED_KEYS = ("cleanup.policy", SIZE_KEY, "retention.bytes", "retention.ms")
# It gets the others only if the new cluster has a different default.
INHERITED_KEYS = (
    *PINNED_KEYS,
    "delete.retention.ms",
    "local.retention.bytes",
    "local.retention.ms",
    "max.compaction.lag.ms",
    "message.timestamp.type",
    "min.compaction.lag.ms",
    MIN_ISR,
)
THROTTLE_KEYS = ("follower.replication.throttled.replicas", "leader.replication.throttled.replicas")
TIERING_PREFIXES = ("remote.", "local.retention.")
# With these, a topic accepts each saved record as it is, and deletes none.
DURING_REPLAY = {
    "cleanup.policy": "delete",
    "retention.bytes": "-1",
    "retention.ms": "-1",
    SIZE_KEY: str(1 << 30),
    "message.timestamp.type": "CreateTime",
    "message.timestamp.after.max.ms": str(LONG_MAX),
    "message.timestamp.before.max.ms": str(LONG_MAX),
    "message.timestamp.difference.max.ms": str(LONG_MAX),
}


def highest(key: str, candidates: Iterable[Settings]) -> Settings:
    numbers = [int(each[key]) for each in candidates if each.get(key, "").isdecimal()]
    return {key: str(max(numbers))} if numbers else {}


def of_export(saved: SavedTopic, defaults: Settings) -> Settings:
    kept = {key: text for key, text in saved.inherited.items() if key in PINNED_KEYS or defaults.get(key, text) != text}
    if MIN_ISR in kept:
        kept |= highest(MIN_ISR, [kept, defaults])
    # The size is 0 if the export ran during a restore.
    return {key: text for key, text in (kept | saved.settings).items() if (key, text) != (SIZE_KEY, "0")}


def of_both(saved: SavedTopic, archived: Settings, defaults: Settings) -> Settings:
    """Nothing shows which side is newer, unless the topic became tiered after the export."""
    exported = of_export(saved, defaults)
    if "compact" in exported.get("cleanup.policy", ""):
        del exported["cleanup.policy"]  # A tiered topic is never compacted.
    merged = (archived | exported) if saved.is_tiered else (exported | archived)
    return merged | longest_retention([exported, archived]) | highest(SIZE_KEY, [exported, archived])


def of_later_archive(archived: Settings, saved: Iterable[SavedTopic], defaults: Settings) -> Settings:
    """A manifest lacks the old brokers' default size, but the saved topics show it."""
    settings = highest(SIZE_KEY, (each.inherited for each in saved)) | archived
    for key in ("retention.bytes", "retention.ms"):
        local, total = int(defaults.get(f"local.{key}", SAME_AS_TOTAL)), int(archived[key])
        if total >= 0 and (local == -1 or local > total):  # Brokers would refuse the topic with this default.
            settings.setdefault(f"local.{key}", str(SAME_AS_TOTAL))
    return settings


def without_tiering(settings: Settings) -> Settings:
    return {key: text for key, text in settings.items() if not key.startswith(TIERING_PREFIXES)}


def fitted(settings: Settings, replicas: int, defaults: Settings) -> Settings:
    """Leaves out throttles, which name the old brokers, and the keys that the new cluster does not have."""
    kept = {key: text for key, text in settings.items() if key in defaults and key not in THROTTLE_KEYS}
    if (min_isr := (defaults | kept).get(MIN_ISR, "").strip()).isdecimal() and int(min_isr) > replicas:
        kept[MIN_ISR] = str(replicas)
    return kept if tiered.is_true(kept, tiered.KEY) else without_tiering(kept)


def for_replay(settings: Settings, defaults: Settings, largest_batch: int) -> Settings:
    """Segments stay as small as possible, because only whole ones expire. A record may have been compressed before."""
    segments = highest(SEGMENT_KEY, [defaults | settings, {SEGMENT_KEY: str(largest_batch)}])
    return without_tiering(settings) | {key: text for key, text in DURING_REPLAY.items() if key in defaults} | segments
