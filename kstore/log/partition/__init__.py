"""The log of one partition, in dependency order: append, leader_epoch, retention, future_timestamps, flush_note,
durability, load_options, gaps, known_loss, recovery, loading, log_state, flush_job, flush, rolling, log_reader, damage,
intact_reads, partition_log."""
