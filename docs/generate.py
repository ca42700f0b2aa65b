"""Writes the tables of the manual that come from the code, and the README's table of speed: `make docs`.

A page marks the place of a table with two comments. Everything between them is replaced:

    <!-- table broker-keys: `make docs` writes it -->
    <!-- end of table -->
"""

import re
from collections.abc import Callable, Iterable, Iterator, Sequence
from pathlib import Path
from typing import NamedTuple

from kstore.common.config_def import ConfigKey
from kstore.log.file_table import FILES, Location
from kstore.log.topic_keys import BROKER_SYNONYMS, TOPIC_KEYS
from kstore.model import LONG_MAX
from kstore.protocol.api_keys import api_name
from kstore.server.apis import APIS, CLUSTER_APIS, KRAFT_APIS
from kstore.server.config.broker_keys import REASONS, SECTIONS
from kstore.server.config.config_check import GONE, REFUSALS
from kstore.server.config.config_keys import OWN_DEFAULTS, broker_key, broker_key_names
from kstore.server.config.dynamic_config import ONLY_AT_START
from kstore.server.config.safe_defaults import NEVER_MINUTES, NO_DELIVERY_LIMIT, SAFE_DEFAULTS

FOLDER = Path(__file__).parent / "reference"
PAGES = ("configuration.md", "files.md", "protocol.md", "../broker/defaults.md", "../../README.md")
PLACE = re.compile(r"(<!-- table ([a-z-]+): .*? -->\n).*?(<!-- end of table -->\n)", re.DOTALL)

SUPPORTED = "honoured"
REFUSED = "refused"
CLUSTER_ONLY = "cluster"
KRAFT_ONLY = "kraft"
STORE_ONLY = "store"
STORE_NOTE = "only with [tiered storage](tiered-storage.md)"
# The text of the page names these among the refused keys.
REFUSED_IN_CLUSTER = ("zookeeper.metadata.migration.enable",)
# The table of Kafka's keys has the defaults of 3.9, in which these protocols were previews.
DEFAULTS_OF_KAFKA_4 = ("group.consumer.migration.policy", "group.share.partition.max.record.locks")

CHANGED_BY = {"ro": "restart", "broker": "each broker", "cluster": "cluster"}


def table(header: Sequence[str], rows: Iterable[Sequence[str]]) -> str:
    lines = [header, ["---"] * len(header), *rows]
    return "".join(f"| {' | '.join(cells)} |\n".replace("|  |", "| |") for cells in lines)


# --- configuration keys ---


def broker_keys() -> Iterator[ConfigKey]:
    for name in broker_key_names():
        key = broker_key(name)
        assert key is not None
        yield key


def shown_default(key: ConfigKey) -> str:
    if key.name in ("flush.messages", "log.flush.interval.messages"):
        return "`1`"  # kstore.durable sets it
    if any(name in SAFE_DEFAULTS for name in (key.name, *(name for name, _ in BROKER_SYNONYMS.get(key.name, ())))):
        return "[a safe default](../broker/defaults.md)"
    if key.default is None or key.name == "log.dir":
        return "none"
    return f"`{key.default}`" if key.default else "empty"


def kafka_line(name: str) -> list[str]:
    """The fields of a key's line in the table of Kafka's keys."""
    text = "\n".join(SECTIONS.values())
    match = re.search(rf"^{re.escape(name)} .*$", text, re.MULTILINE)
    assert match is not None
    return match[0].split(" ")


def notes_on(key: ConfigKey) -> str:
    _, _, default, mode, *_ = kafka_line(key.name)
    notes = []
    if key.effect == CLUSTER_ONLY:
        notes.append("only in a cluster")
    if key.effect == KRAFT_ONLY:
        notes.append("only under KRaft controllers")
    if key.effect == STORE_ONLY:
        notes.append(STORE_NOTE)
    if key.name == "group.coordinator.rebalance.protocols":
        notes.append("without ZooKeeper the default is `classic,consumer`")
    if key.name == "log.flush.interval.messages":
        notes.append(f"with `kstore.durable=false` the default is Kafka's, `{default}`")
    if key.name in DEFAULTS_OF_KAFKA_4:
        notes.append(f"the default is Kafka 4's; in Kafka 3.9 it is `{default}`")
    elif key.name in OWN_DEFAULTS:
        notes.append(f"Kafka's default: `{default}`")
    if "3" in mode.split(","):
        notes.append("Kafka 3 only")
    if "4" in mode.split(","):
        notes.append("Kafka 4 only")
    return "; ".join(notes)


def supported_broker_keys() -> str:
    return table(
        ("key", "value", "default", "changed by", "notes"),
        (
            (
                f"`{key.name}`",
                key.expected,
                shown_default(key),
                CHANGED_BY["ro" if key.name in ONLY_AT_START else key.mode],
                notes_on(key),
            )
            for key in broker_keys()
            if key.effect in (SUPPORTED, CLUSTER_ONLY, KRAFT_ONLY, STORE_ONLY)
        ),
    )


def safe_defaults() -> str:
    def shown(value: str) -> str:
        is_unlimited = value in map(str, (-1, NEVER_MINUTES, NO_DELIVERY_LIMIT, LONG_MAX))
        return "no limit" if is_unlimited else value if " " in value else f"`{value}`"

    def meaning(text: str) -> str:
        return re.sub(r"\b[a-z]+(\.[a-z]+)+", r"`\g<0>`", text)

    return table(
        ("setting", "kstore", "Kafka", "with kstore's default"),
        (
            (name if " " in name else f"`{name}`", shown(row.value), shown(row.kafkas_value), meaning(row.meaning))
            for name, row in SAFE_DEFAULTS.items()
        ),
    )


def broker_keys_without_effect() -> str:
    others = (SUPPORTED, CLUSTER_ONLY, KRAFT_ONLY, STORE_ONLY, REFUSED)
    by_reason: dict[str, list[str]] = {}
    for key in broker_keys():
        if key.effect not in others and key.name not in REFUSED_IN_CLUSTER:
            by_reason.setdefault(REASONS[key.effect], []).append(f"`{key.name}`")
    return table(("reason", "keys"), ((reason, ", ".join(names)) for reason, names in by_reason.items()))


def refused_broker_keys() -> str:
    return table(
        ("key", "default", "reason"),
        ((f"`{key.name}`", shown_default(key), REFUSALS[key.name]) for key in broker_keys() if key.effect == REFUSED),
    )


def keys_of_earlier_kafkas() -> str:
    return table(("key", "instead"), ((f"`{name}`", text.format(value="VALUE")) for name, text in sorted(GONE.items())))


def topic_keys() -> str:
    def status(key: ConfigKey) -> str:
        if key.effect == CLUSTER_ONLY:
            return "only in a cluster"
        if key.effect == STORE_ONLY:
            return STORE_NOTE
        if key.name == "remote.log.copy.disable":
            return "`true` is refused for a tiered topic"
        return "" if key.effect == SUPPORTED else f"no effect: {REASONS[key.effect]}"

    return table(
        ("key", "value", "default", "broker keys that change the default", "notes"),
        (
            (
                f"`{key.name}`",
                key.expected,
                shown_default(key),
                ", ".join(f"`{name}`" for name, _ in BROKER_SYNONYMS.get(key.name, ())),
                status(key),
            )
            for key in TOPIC_KEYS.values()
        ),
    )


# --- APIs ---


def versions(lowest: int, highest: int) -> str:
    return f"{lowest}" if lowest == highest else f"{lowest}-{highest}"


def api_note(key: int) -> str:
    name = api_name(key)
    if "DelegationToken" in name:
        return "always refused"
    if name.startswith("StreamsGroup"):
        return "always refused; with ZooKeeper, ApiVersions does not list it"
    return "with ZooKeeper, the broker does not offer it" if key in KRAFT_APIS else ""


def client_apis() -> str:
    return table(
        ("API", "key", "versions", "notes"),
        (
            (api_name(key), f"{key}", versions(lowest, highest), api_note(key))
            for key, (_, lowest, highest) in sorted(APIS.items())
        ),
    )


def broker_apis() -> str:
    return table(
        ("API", "key", "versions"),
        (
            (api_name(key), f"{key}", versions(lowest, highest))
            for key, (_, lowest, highest) in sorted(CLUSTER_APIS.items())
        ),
    )


# --- files ---


def files_in(location: Location) -> str:
    rows = [(f"`{file.name}`", file.content, file.if_lost, "yes" if file.is_copied else "") for file in FILES[location]]
    return table(("file", "content", "if it is lost", "a backup copies it"), rows)


# --- speed ---

# The loads that the README shows: the name of each on the performance page, and its name in the README.
README_LOADS = {
    "batches of 16 KB": "batches of 16 KB",
    "batches of 14 KB, compressed with lz4": "lz4 batches of 14 KB",
    "one record in each request": "single records, on a local disk",
    "25,000 records/s: CPU per record": "three brokers at 25,000 records/s: CPU per record",
}


class Comparison(NamedTuple):
    kstore: str
    kafka: str
    ratio: str

    @property
    def advantage(self) -> float:
        """Below 1 if kstore is worse. More is better for a rate, and less is better for a time."""
        is_time = self.kstore.endswith((" s", " ms", " µs"))
        return 1 / float(self.ratio) if is_time else float(self.ratio)


def default_comparisons() -> dict[str, Comparison]:
    """The rows of the performance page that compare default settings with Kafka's, by the name of their load."""
    page = (FOLDER.parent / "performance.md").read_text()
    section = page.partition("\n## With default settings\n")[2].partition("\n## ")[0]
    rows = re.findall(r"\| ([^|\n]+) \| ([^|\n]+) \| ([^|\n]+) \| (\d+\.\d+) \|$", section, re.MULTILINE)
    return {load: Comparison(*figures) for load, *figures in rows}


def speed() -> str:
    """Fails if the worst load has no name in `README_LOADS`, so that new figures cannot hide it."""
    comparisons = default_comparisons()
    worst = min(comparisons, key=lambda load: comparisons[load].advantage)
    titles = README_LOADS | {worst: f"{README_LOADS[worst]}, the worst ratio"}
    rows = [(title, *comparisons[load]) for load, title in titles.items()]
    return table(("load", "kstore", "Kafka", "kstore / Kafka"), rows)


TABLES: dict[str, Callable[[], str]] = {
    "broker-apis": broker_apis,
    "broker-keys": supported_broker_keys,
    "broker-keys-without-effect": broker_keys_without_effect,
    "client-apis": client_apis,
    "earlier-keys": keys_of_earlier_kafkas,
    "log-dir-files": lambda: files_in(Location.LOG_DIR),
    "partition-files": lambda: files_in(Location.PARTITION),
    "refused-broker-keys": refused_broker_keys,
    "safe-defaults": safe_defaults,
    "speed": speed,
    "topic-keys": topic_keys,
}


def with_new_tables(text: str) -> str:
    """The text of a page with each marked table as the code has it now."""
    return PLACE.sub(lambda place: f"{place[1]}\n{TABLES[place[2]]()}\n{place[3]}", text)


def main() -> None:
    for name in PAGES:
        page = FOLDER / name
        page.write_text(with_new_tables(page.read_text()))


if __name__ == "__main__":
    main()
