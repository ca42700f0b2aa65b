"""Requests that wait for data, replicas or the disk, and the fetch sessions of clients.

Files in dependency order: fetch_session, purgatory, effects, disk_threads, flusher, round_writer,
journal_keeper, journals, log_starts, damage_counts, cold_reads, loop_relief, held_writers, hung_disks.
"""
