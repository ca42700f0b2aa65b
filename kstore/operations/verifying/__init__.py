"""The checks of `kstore.verify` and `kstore log verify`, from one index up to all log directories of a broker.

In dependency order: files, findings, progress, producers_check, segment_check, partition_check, metadata_check,
directory_check, archive_check, verify. `archive_check` is imported only for the address of a store.
"""
