"""The counts of `server/healing`, which a broker loads only when it needs it."""


class DamageCounts:
    """Holes and small files since the start. `completed_ms` is the end of each directory's last round."""

    def __init__(self) -> None:
        self.found = 0
        self.repaired = 0
        self.checked_bytes = 0
        self.completed_ms: dict[str, int] = {}
