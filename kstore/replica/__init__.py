"""Replicas of a partition, in dependency order: effects, isr, move, truncation, leader, log_copy, read_replica,
partition, throttle, one_source, peer_questions, log_completion, suspicions, fetcher, refused_batches, manager,
stalls."""
