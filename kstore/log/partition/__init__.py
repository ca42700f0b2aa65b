"""The log of one partition, in dependency order: append, leader_epoch, retention, durability, load_options, gaps,
recovery, loading, log_state, flush_job, flush, rolling, log_reader, damage, partition_log."""
