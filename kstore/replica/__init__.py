"""Replicas of a partition, in dependency order: offset_effects, leader_core, effects, isr, move, truncation, leader,
log_copy, read_replica, partition_core, partition, throttle, one_source, peer_questions, log_completion,
completion_sources, suspicions, backlog, prefetch, fetcher_core, fetcher, refused_batches, full_replicas, manager,
stalls.
"""
