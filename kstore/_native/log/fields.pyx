"""The fields of Python classes that each append and each read needs. Native code reads them without a look-up."""


cdef class DiskSpaceCore:
    """`log/storage/disk_space.py` explains the fields."""

    @property
    def is_short(self):
        """True if the disk is full, or may be."""
        return self.is_full or self.was_refused


cdef class LogDirCore:
    """`log/storage/log_dir.py` explains the fields."""


cdef class LeaderEpochCacheCore:
    """`log/partition/leader_epoch.py` explains the field."""

    def epoch_at_log_start(self, log_start_offset):
        """The leader epoch of the first record, or -1 if it is unknown."""
        cdef list entries = self.entries
        return entries[0].epoch if entries and entries[0].start_offset <= log_start_offset else -1
