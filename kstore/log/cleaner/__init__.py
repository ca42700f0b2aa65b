"""Compaction: keeps the last record of each key. In dependency order: config, throttle, steps, cleanable, groups,
confirmations, holds, transactions, cleaning, cleaner.

A log is clean below the first dirty offset and dirty from there on. A cleaning reads the keys of the dirty part into an
offset map of limited size. Then it copies all segments up to the end of the map, without records that have a later one
in the map, and replaces the segments by the copies. The thread that owns the logs chooses the log and the part, and
replaces the segments. Any other thread reads and copies, slice by slice.

Four kinds of records are never compacted: those in the active segment, at or above the last stable offset, not flushed
yet, and younger than `min.compaction.lag.ms` (LogCleaner.scala, LogCleanerManager.scala; KIP-58, KIP-354, KIP-534).
"""
