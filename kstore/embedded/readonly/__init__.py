"""Reads a log directory that another process, Kafka or kstore, may be writing.

In dependency order: changes, flushed_end, file_lookup, positions, segment, transaction_scan, tail_warnings,
absent_partitions, polling, source, log, store.
"""
