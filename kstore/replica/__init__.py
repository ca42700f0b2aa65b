"""Replicas of a partition, in dependency order: effects, isr, truncation, leader, log_copy, read_replica, throttle,
partition, one_source, peer_questions, suspicions, fetcher, refused_batches, manager, stalls."""
