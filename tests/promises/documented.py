"""Reduces a surface to the names that the user docs of its checkout show. Only those are promised."""

import re
from collections.abc import Iterable, Mapping
from pathlib import Path
from typing import Any

REFERENCES = {"library": "docs/reference/api.md", "testing": "docs/reference/api-testing.md"}
# The samples of a counter, a summary or a histogram.
SAMPLE_SUFFIX = re.compile(r"_(total|count|sum|bucket)$")


def user_docs(checkout: Path) -> str:
    """The README and the manual without its internals, as one line."""
    pages = [page for page in sorted((checkout / "docs").rglob("*.md")) if page.parent.name != "internals"]
    return " ".join(word for page in (checkout / "README.md", *pages) for word in page.read_text().split())


def is_shown(name: str, text: str) -> bool:
    """True if `name` occurs as a whole, and not as a part of a longer flag or key."""
    return re.search(rf"{re.escape(name)}(?<![\w.-].{{{len(name)}}})(?![\w-]|\.\w)", text) is not None


def shown(names: Iterable[str], text: str) -> list[str]:
    return [name for name in names if is_shown(name, text)]


def shows_metric(name: str, text: str) -> bool:
    """The reference abbreviates a name that begins like the one before it, as in `..._leadercount`."""
    ends = re.findall(r"`\.\.\.(_\w+)`", text)
    return any(is_shown(each, text) or each.endswith(tuple(ends)) for each in (name, SAMPLE_SUFFIX.sub("", name)))


def documented_api(api: Mapping[str, Any], reference: str, text: str) -> dict[str, Any]:
    """The names that have a section in the reference, each with the members that its section shows.

    A class keeps its constructor `()` if `text` shows a call of it.
    """
    sections = dict(re.findall(r"(?ms)^### (\w+)$(.*?)(?=^#|\Z)", reference))
    found = {name: value for name, value in api.items() if name in sections}
    for name, members in found.items():
        if isinstance(members, dict):
            in_section = set(re.findall(rf"`(?:await |async )?(?:{name}\.)?(\w+)", sections[name]))
            if re.search(rf"\b{name}\(", text):
                in_section.add("()")
            found[name] = {member: value for member, value in members.items() if member in in_section}
    return found


def documented(surface: Mapping[str, Any], checkout: Path) -> dict[str, Any]:
    """The API versions all stay, because clients choose them."""
    text = user_docs(checkout)
    references = {part: (checkout / page).read_text() for part, page in REFERENCES.items()}
    return {
        **surface,
        **{part: documented_api(surface[part], page, text) for part, page in references.items()},
        **{part: shown(surface[part], text) for part in ("pytest", "kstore-server", "broker_keys", "topic_keys")},
        # The manual often names a command without its group, as in "`list`, `describe` and `delete`".
        "kstore": {
            command: shown(flags, text)
            for command, flags in surface["kstore"].items()
            if shown(command.split(), text) == command.split()
        },
        "metrics": {name: labels for name, labels in surface["metrics"].items() if shows_metric(name, text)},
    }
