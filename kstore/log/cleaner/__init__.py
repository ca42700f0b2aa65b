"""Compaction: keeps the last record of each key. In dependency order: config, throttle, steps, cleanable,
deleted_head, confirmations, queue_needs, holds, cleaning, schedule, lateness, small_segments, cleaner.

A log is clean below the first dirty offset and dirty from there on. A cleaning reads both parts once, and marks the
records to remove (`planning`). Then it replaces the segments that have a mark by copies (`rewrite`). The thread that
owns the logs chooses the log and the part (`schedule`), and replaces the segments. Any other thread reads and copies,
slice by slice.

Four kinds of records are never compacted: those in the active segment, at or above the last stable offset, not flushed
yet, and younger than `min.compaction.lag.ms` (LogCleaner.scala, LogCleanerManager.scala; KIP-58, KIP-354, KIP-534).
"""
