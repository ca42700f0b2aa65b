"""Replication between the brokers of a cluster, under any kind of controller.

Files in dependency order: peers, member_topics, roles, full_disks, alter_partition_manager, leader_socket,
replica_fetchers, tombstone_guard, catching_up.
"""
