"""The log of one partition, in dependency order: append, leader_epoch, retention, durability, load_options, recovery,
loading, log_state, flush_job, flush, rolling, log_reader, log_writer, partition_log."""
