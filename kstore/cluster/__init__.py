"""The metadata of a cluster, and the decisions on it.

Files in dependency order: image, topic_names, stored_config, layered, records, producer_id_blocks, replica_assignment,
reassignment, topic_changes, standalone_election, election, last_replica_standing, log_end_tracker, preferred_leaders,
alter_partition, plan, broker_requests, controller_decisions, metadata_replay, quorum_state, snapshot,
bootstrap, metadata_load, metadata_log, registrations, metadata_follower, access, quotas, zk.
"""
