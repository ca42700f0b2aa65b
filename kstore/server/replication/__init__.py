"""Replication between the brokers of a cluster, under any kind of controller.

Files in dependency order: peer_sockets, peers, member_topics, roles, replica_directories, peer_space, full_disks,
alter_partition_manager, fetch_task, replica_fetchers, tombstone_guard, catching_up, followed.
"""
