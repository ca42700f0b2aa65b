"""The checks of `kstore log verify`, from one index up to all log directories of a broker.

In dependency order: findings, producers_check, segment_check, partition_check, metadata_check,
directory_check, archive_check.
"""
