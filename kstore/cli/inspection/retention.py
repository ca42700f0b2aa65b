"""The settings that decide which records a broker deletes.

They have to be the same on all brokers, because followers delete whatever their leader has deleted.
"""

import math
from collections.abc import Iterator

from kstore.cli.clients.survey import Survey
from kstore.cli.inspection.configs import Values, read_broker_values
from kstore.log.topic_keys import BROKER_SYNONYMS, described_default

POLICY = "cleanup.policy"
# The limits that each policy applies. A lower value deletes earlier, and a negative one never.
LIMITS = {"delete": ("retention.ms", "retention.bytes"), "compact": ("min.compaction.lag.ms", "delete.retention.ms")}
TOPIC_KEYS = [POLICY, *LIMITS["delete"], *LIMITS["compact"]]
OFFSETS_RETENTION = "offsets.retention.minutes"


def broker_key(key: str) -> str:
    """The key that sets the default of a topic's key."""
    return BROKER_SYNONYMS[key][0][0] if key in BROKER_SYNONYMS else key


def read_defaults(survey: Survey) -> dict[int, Values]:
    """The defaults of each broker in one spelling, so that 168 hours equal 604800000 ms."""
    keys = [OFFSETS_RETENTION, *(name for key in TOPIC_KEYS for name, _ in BROKER_SYNONYMS[key])]
    return {broker: dict(_defaults(values)) for broker, values in read_broker_values(survey, keys).items()}


def _defaults(values: Values) -> Iterator[tuple[str, str]]:
    for key in (*TOPIC_KEYS, OFFSETS_RETENTION):
        if found := described_default(key, values):
            yield broker_key(key), ",".join(_policies(found[1])) if key == POLICY else str(max(-1, int(found[1])))


def stricter_keys(old: Values, new: Values) -> Iterator[str]:
    """The keys by which the settings `new` delete records that `old` keep."""
    limits = [OFFSETS_RETENTION]
    for policy in _policies(new.get(POLICY, "")):
        if policy in _policies(old.get(POLICY, "")):
            limits += LIMITS.get(policy, ())
        elif any(_limit(new, key) < math.inf for key in LIMITS.get(policy, ())):
            yield POLICY
    yield from (key for key in limits if key in old and _limit(new, key) < _limit(old, key))


def _policies(text: str) -> list[str]:
    return sorted(set(text.replace(",", " ").split()))


def _limit(values: Values, key: str) -> float:
    value = int(values.get(key, -1))
    return math.inf if value < 0 else value
