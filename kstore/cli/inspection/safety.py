"""Says briefly whether records survive a power cut, on how many copies they rest, and when they are deleted."""

from collections.abc import Collection, Iterable, Mapping

from kstore.cli.clients.survey import Survey
from kstore.cli.inspection.configs import DEFAULT, read_topic_values
from kstore.cli.inspection.retention import POLICY
from kstore.common.units import size_text
from kstore.log.topic_keys import described_default
from kstore.model import JsonObject

FLUSH, MIN_ISR, RETENTION_MS, RETENTION_BYTES = (
    "flush.messages",
    "min.insync.replicas",
    "retention.ms",
    "retention.bytes",
)
KEYS = [FLUSH, POLICY, RETENTION_MS, RETENTION_BYTES]
KEPT = "are kept until you delete them"
TIME_UNITS = (("day", 86_400_000), ("hour", 3_600_000), ("minute", 60_000), ("second", 1000), ("millisecond", 1))


def describe_topic(survey: Survey, topic: str, rows: Iterable[JsonObject]) -> str:
    """`rows` are the topic's configuration. Each replica's broker is asked too, because it has its own defaults."""
    partitions = survey.topics[topic]
    brokers = {broker for each in partitions for broker in each.replicas}
    values = [each[topic] for each in read_topic_values(survey, brokers, [topic], KEYS).values() if topic in each]
    has_all = len(values) == len(brokers)
    by_key = {row["key"]: row for row in rows}
    values = values or [{key: by_key[key]["value"] for key in KEYS}]
    counts = {len(each.replicas) for each in partitions}
    copies = _copies_text(counts)
    if (fewest := min(counts, default=0)) > 1:
        min_isr = by_key[MIN_ISR]
        # kstore's default requires two copies only if the partition can then still spare one.
        required = 1 if min_isr["source"] == DEFAULT and fewest < 3 else min(fewest, int(min_isr["value"]))
        copies += f" (at least {required} with acks=all)"
    deletion = " or, with another leader, ".join(sorted(set(map(_deletion_text, values))))
    power_cut = _power_cut_text(values, has_all=has_all)
    return f"Acknowledged records {power_cut}, {copies}, and {deletion}.{_delay_text(values)}"


def describe_broker(survey: Survey, broker: int, rows: Iterable[JsonObject]) -> str:
    """`rows` are the broker's configuration."""
    given = {row["key"]: row["value"] for row in rows if row["value"] is not None}
    values = {key: found[1] for key in KEYS if (found := described_default(key, given))}
    counts = {len(each.replicas) for each in survey.partitions.values() if broker in each.replicas}
    return (
        f"Unless a topic has its own settings, acknowledged records {_power_cut_text([values], has_all=True)},"
        f" {_copies_text(counts or {int(given.get('default.replication.factor', 1))})}, and {_deletion_text(values)}."
        f"{_delay_text([values])}"
    )


def _power_cut_text(values: Iterable[Mapping[str, str]], *, has_all: bool) -> str:
    if any(each.get(FLUSH) != "1" for each in values):
        return "can be lost in a power cut"
    return "survive a power cut" if has_all else "survive a power cut on the brokers that respond"


def _copies_text(counts: Collection[int]) -> str:
    fewest, most = min(counts, default=0), max(counts, default=0)
    return "rest on one copy" if most == 1 else f"rest on {most if fewest == most else f'{fewest} to {most}'} copies"


def _deletion_text(values: Mapping[str, str]) -> str:
    policy, reasons = values.get(POLICY, ""), list[str]()
    if "delete" in policy and (age_ms := int(values.get(RETENTION_MS, -1))) >= 0:
        unit, length_ms = next((each for each in TIME_UNITS if age_ms >= each[1]), TIME_UNITS[-1])
        amount = f"{age_ms / length_ms:,.1f}".removesuffix(".0")
        reasons.append(f"after {amount} {unit}{'' if amount == '1' else 's'}")
    if "delete" in policy and (size := int(values.get(RETENTION_BYTES, -1))) >= 0:
        reasons.append(f"when their partition exceeds {size_text(size)}")
    if "compact" in policy:
        reasons.append("when a newer record has the same key")
    return f"may be deleted {' or '.join(reasons)}" if reasons else KEPT


def _delay_text(values: Iterable[Mapping[str, str]]) -> str:
    """A limit only allows a deletion. It is neither the greatest age of a record nor the size of a partition."""
    if all(_deletion_text(each) == KEPT for each in values):
        return ""
    return " A broker works on whole segments, so records often stay longer, and a partition can exceed a limit."
