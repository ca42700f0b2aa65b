"""Decides the settings of an imported topic."""

from collections.abc import Iterable

from kstore.cli.archives.restore import SIZE_KEY
from kstore.cli.exports.model import SavedTopic, Settings
from kstore.cluster import tiered
from kstore.log.topic_keys import BROKER_SYNONYMS
from kstore.model import LONG_MAX
from kstore.remote.expiry import SAME_AS_TOTAL
from kstore.remote.recovery import longest_retention

SEGMENT_KEY = "segment.bytes"
MIN_ISR = "min.insync.replicas"
RETENTION = "retention.ms"
# An imported topic has these as its own settings, even if it inherited them before.
PINNED_KEYS = ("cleanup.policy", SIZE_KEY)
# It gets the others only if the new cluster has a different default. See `of_export` for the exceptions.
INHERITED_KEYS = (
    *PINNED_KEYS,
    "retention.bytes",
    RETENTION,
    "delete.retention.ms",
    "local.retention.bytes",
    "local.retention.ms",
    "max.compaction.lag.ms",
    "message.timestamp.type",
    "min.compaction.lag.ms",
    MIN_ISR,
)
# An export saves these broker keys too, so that an import can tell explicit values from built-in defaults.
CHOSEN_RETENTION, DEFAULT_REPLICAS = "log.retention.ms", "default.replication.factor"
# The built-in defaults of Kafka and of kstore.
BUILT_IN = {
    RETENTION: ("604800000", "-1"),
    "retention.bytes": ("-1",),
    "max.compaction.lag.ms": (str(LONG_MAX), "604800000"),
}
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


def inherited_by(inherited: Settings, choices: Settings) -> Settings:
    """What is saved of the values that a topic inherits. `choices` are the explicit settings of a broker."""
    saved = {key: inherited[key] for key in INHERITED_KEYS if key in inherited}
    if choices and MIN_ISR not in choices:
        saved.pop(MIN_ISR, None)
    if RETENTION in saved and any(key in choices for key, _ in BROKER_SYNONYMS[RETENTION]):
        saved[CHOSEN_RETENTION] = saved[RETENTION]
    return saved


def _is_kept(key: str, inherited: Settings, defaults: Settings) -> bool:
    """True if the topic gets a value that it has inherited as a setting of its own.

    A retention that somebody has chosen stays. A built-in one stays only if the new cluster would delete earlier.
    """
    text, default = inherited[key], defaults.get(key, inherited[key])
    if key in (CHOSEN_RETENTION, DEFAULT_REPLICAS):
        return False
    if key in PINNED_KEYS or (key == RETENTION and CHOSEN_RETENTION in inherited):
        return True
    if key == MIN_ISR:
        return highest(key, [inherited, defaults]).get(key, default) != default
    if text in BUILT_IN.get(key, ()):
        return key.startswith("retention.") and int(default) >= 0 and not 0 <= int(text) <= int(default)
    return key.startswith("retention.") or text != default


def replicas_of(saved: SavedTopic, default: int) -> int:
    """A single replica becomes the new cluster's default, unless the old cluster would have given the topic more."""
    was_chosen = saved.replicas > 1 or saved.inherited.get(DEFAULT_REPLICAS, "1") != "1"
    return saved.replicas if was_chosen else default


def of_export(saved: SavedTopic, defaults: Settings) -> Settings:
    kept = {key: text for key, text in saved.inherited.items() if _is_kept(key, saved.inherited, defaults)}
    # The size is 0 if the export ran during a restore.
    return {key: text for key, text in (kept | saved.settings).items() if (key, text) != (SIZE_KEY, "0")}


def of_both(saved: SavedTopic, archived: Settings, defaults: Settings) -> Settings:
    """Nothing shows which side is newer, unless the topic became tiered after the export."""
    exported = of_export(saved, defaults)
    if "compact" in exported.get("cleanup.policy", ""):
        del exported["cleanup.policy"]  # A tiered topic is never compacted.
    merged = (archived | exported) if saved.is_tiered else (exported | archived)
    limits = longest_retention([defaults | exported, archived])
    inherited = {key for key, text in limits.items() if key not in exported and defaults.get(key) == text}
    merged |= limits | highest(SIZE_KEY, [exported, archived])
    return {key: text for key, text in merged.items() if key not in inherited}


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


def fitted(settings: Settings, defaults: Settings) -> Settings:
    """Leaves out throttles, which name the old brokers, and the keys that the new cluster does not have."""
    kept = {key: text for key, text in settings.items() if key in defaults and key not in THROTTLE_KEYS}
    return kept if tiered.is_true(kept, tiered.KEY) else without_tiering(kept)


def for_replay(settings: Settings, defaults: Settings, largest_batch: int) -> Settings:
    """Segments stay as small as possible, because only whole ones expire. A record may have been compressed before."""
    segments = highest(SEGMENT_KEY, [defaults | settings, {SEGMENT_KEY: str(largest_batch)}])
    return without_tiering(settings) | {key: text for key, text in DURING_REPLAY.items() if key in defaults} | segments
