"""`kstore cluster backup`: points from the batches that a cluster serves (docs/internals/cluster-backup.md).

In dependency order: options, showing, leaders, reading, decisions, numbering, cut, partition_copy, tending,
definitions, source.
"""
