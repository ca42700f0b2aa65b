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
