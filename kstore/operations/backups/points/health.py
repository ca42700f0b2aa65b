"""What `kstore log points` shows and checks, without a download of the packs."""

from collections.abc import Iterator, Sequence

from kstore.client.stores.background import map_ahead
from kstore.errors import BackupError
from kstore.operations.backups.points.history import History
from kstore.operations.backups.points.layout import DATA, MAX_NAMED, Header, State, lagging_text

# A list shows so many of the newest points, and about as many of the earlier ones.
SHOWN = 50


def list_points(history: History, sequences: Sequence[int], *, shows_all: bool) -> Iterator[Header]:
    """Leaves out the points that cannot be read."""
    earlier = sequences[:-SHOWN]
    shown = sequences if shows_all else [*earlier[:: len(earlier) // SHOWN + 1], *sequences[-SHOWN:]]
    return filter(None, map_ahead(history.read_header, shown))


def check_newest(history: History, header: Header, state: State) -> int:
    """Returns the last time at which the point had all of its source. Raises BackupError if it is not whole."""
    if state.lagging:
        raise BackupError(f"the newest point of {history.address} is incomplete: {lagging_text(state.lagging)}")
    for name in history.missing_packs(state, history.pack_sizes()):
        raise BackupError(f"{history.address}/{DATA}/{name} is missing or incomplete: the next backup sends it again")
    current = history.read_current()
    return max(header.time_ms, current.time_ms) if current.sequence >= header.sequence else header.time_ms


def omissions_of(state: State) -> list[str]:
    """Sentences on what the source has had, and the backup has never got."""
    missed = {name: each.fetched.missed_offsets for name, each in state.logs.items() if each.fetched}
    texts = [f"{name} ({count:,})" for name, count in sorted(missed.items()) if count]
    more = f" and {len(texts) - MAX_NAMED} more" if len(texts) > MAX_NAMED else ""
    gone = f"offsets that the source deleted before they were read, or has lost: {', '.join(texts[:MAX_NAMED])}{more}"
    return [*state.omissions, *[gone] * bool(texts)]
