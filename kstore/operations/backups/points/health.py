"""What `kstore log points` shows and checks, without a download of the packs."""

from collections.abc import Iterator, Sequence

from kstore.client.stores.background import map_ahead
from kstore.errors import BackupError
from kstore.operations.backups.points.history import History
from kstore.operations.backups.points.layout import DATA, Header

# A list shows so many of the newest points, and about as many of the earlier ones.
SHOWN = 50


def list_points(history: History, sequences: Sequence[int], *, shows_all: bool) -> Iterator[Header]:
    """Leaves out the points that cannot be read."""
    earlier = sequences[:-SHOWN]
    shown = sequences if shows_all else [*earlier[:: len(earlier) // SHOWN + 1], *sequences[-SHOWN:]]
    return filter(None, map_ahead(history.read_header, shown))


def check_newest(history: History, sequence: int) -> int:
    """Returns the last time at which the point had all of its source. Raises BackupError if it lacks an object."""
    header, state = history.read_state(sequence)
    for name in history.missing_packs(state, history.pack_sizes()):
        raise BackupError(f"{history.address}/{DATA}/{name} is missing or incomplete: the next backup sends it again")
    current = history.read_current()
    return max(header.time_ms, current.time_ms) if current.sequence >= sequence else header.time_ms
