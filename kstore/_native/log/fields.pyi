class DiskSpaceCore:
    is_full: bool
    was_refused: bool
    loans: int
    @property
    def is_short(self) -> bool: ...

class LogDirCore: ...

class LeaderEpochCacheCore:
    latest_epoch: int
    def epoch_at_log_start(self, log_start_offset: int) -> int: ...
