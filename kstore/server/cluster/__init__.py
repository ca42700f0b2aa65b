"""This broker as a member of a cluster with ZooKeeper.

Files in dependency order: metadata_cache, peer_check, alter_partition_manager, replica_fetchers, config_listener,
controller_request_handler, first_metadata, full_disk_handover, cluster_topics, cluster_member.
"""
