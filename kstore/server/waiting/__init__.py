"""Requests that wait for data, replicas or the disk, and the fetch sessions of clients.

Files in dependency order: watchers, fetch_session_core, fetch_session, purgatory_core, purgatory, effects_core,
effects, disk_threads, flusher_core, flusher, round_writer_core, round_writer, flush_choice, sync_round, sync_rounds,
journal_keeper, journals,
log_starts, damage_counts, cold_reads, loop_relief, held_writers, hung_disks.
"""
