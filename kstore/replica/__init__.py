"""Replicas of a partition, in dependency order: effects, isr, move, truncation, leader, log_copy, read_replica,
partition, throttle, one_source, peer_questions, log_completion, completion_sources, suspicions, backlog, fetcher,
refused_batches, full_replicas, manager, stalls."""
