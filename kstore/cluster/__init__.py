"""The metadata of a cluster, and the decisions on it.

Files in dependency order: host_names, image, tiered, topic_names, stored_config, layered, records, producer_id_blocks,
replica_assignment, reassignment, topic_changes, standalone_election, other_directories, controller, registrations,
metadata_log, access, quotas, zk.
"""
