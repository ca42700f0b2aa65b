"""A disk call that holds the GIL would stop the watchdog of a hung disk too (rule hang-detection)."""

import re
from collections.abc import Iterator
from pathlib import Path

DISK_CALL = re.compile(
    r"(?<![.\w])(?<!def )(ks_file_(?!uncached)\w+|ks_tail_(?!prepare)\w+|ks_walk_(?!start)\w+|sync_file_range"
    r"|posix_f\w+|p(read|write)\w*|f(data)?sync|ftruncate|fstat|sendfile|unlink|close(?=\(\S*fd\)))\("
)
# The packages that a broker uses.
PACKAGES = ("_native/storage", "_native/log", "replica", "server")


def disk_calls(path: Path) -> Iterator[tuple[str, bool]]:
    """Each call, and whether a block around it has released the GIL."""
    around: dict[int, str] = {}
    for number, line in enumerate(path.read_text().splitlines(), 1):
        if line.strip():
            depth = len(line) - len(line.lstrip())
            around = {each: text for each, text in around.items() if each < depth} | {depth: line}
            if DISK_CALL.search(line):
                yield f"{path.name}:{number}", any("nogil" in text for text in around.values())


def test_native_disk_calls_release_the_gil() -> None:
    kstore = Path(__file__).parents[1] / "kstore"
    calls = dict(call for name in PACKAGES for path in (kstore / name).rglob("*.pyx") for call in disk_calls(path))
    assert len(calls) > 20
    assert [place for place, is_released in calls.items() if not is_released] == []
