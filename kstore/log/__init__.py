"""Partition logs on disk, in Kafka's file format, in dependency order: file_table, topic_keys, config, storage,
recoveries, segment, producers, partition, agenda, checks, queues, cleaner, repair, journal, dirs, stored_end, log_id.

`partition.partition_log` is the log of one partition, `dirs.manager` holds all logs of a broker.
"""
