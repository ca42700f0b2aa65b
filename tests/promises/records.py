"""What the last release has promised, and the intended breaks of it."""

import json
import tomllib
from collections.abc import Iterable
from pathlib import Path
from typing import Any, NamedTuple

HERE = Path(__file__).parent
BREAKS_FILE = HERE / "breaks.toml"
(SURFACE_FILE,) = HERE.glob("surface-*.json")
RELEASE = SURFACE_FILE.stem.removeprefix("surface-")


class Break(NamedTuple):
    path: list[str]
    changelog: str


BREAKS = [Break(**each) for each in tomllib.loads(BREAKS_FILE.read_text()).get("break", ())]


def read_records() -> dict[str, Any]:
    """The commands include the cases that were added for the coming release."""
    commands: dict[str, list[str]] = {}
    for file in sorted(HERE.glob("commands-*.json")):
        for name, facts in json.loads(file.read_text()).items():
            commands[name] = sorted({*commands.get(name, ()), *facts})
    return {"surface": json.loads(SURFACE_FILE.read_text()), "commands": commands}


def remove_broken(records: dict[str, Any], breaks: Iterable[Break]) -> dict[str, Any]:
    """Raises ValueError for a break of something that is not recorded."""
    for each in breaks:
        *keys, last = each.path
        holder: Any = records
        for key in keys:
            holder = holder.get(key, {})
        if last not in holder:
            raise ValueError(f"{BREAKS_FILE.name} lists {each.path}, which is not recorded")
        holder.pop(holder.index(last) if isinstance(holder, list) else last)
    return records


PROMISED = remove_broken(read_records(), BREAKS)
